"""A remote subscription is remembered until it has certainly ended."""

from unittest.mock import Mock

import pytest

from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.services.uplink.former_addresses import VISITS_MAX, place_of
from gateway.broker.services.uplink.link import Link
from gateway.broker.services.uplink.remote_subscriptions import RemoteSubscriptions
from gateway.broker.services.uplink.saved_state import SavedState
from gateway.common.base.uplink_config import CONNECTED, Event, Login
from gateway.common.settings.groups.uplink import parsed


def row_of(filters="ab", ports=(1, 2)):
    rules = [{"direction": "in", "filter": name} for name in filters]
    return parsed({"name": "up", "addresses": [f"mqtt://127.0.0.1:{port}" for port in ports], "rules": rules}, "")


def link_to(address=0, **fields):
    remote = row_of().addresses[address]
    login = Login("up", place_of(remote), "edge")
    for name, value in fields.items():
        setattr(login, name, value)
    return Link(Mock(candidate=None), login, remote, address)


class Rig:
    def __init__(self, folder):
        self.site, self.log = Mock(remembered=SavedState(folder)), Mock()
        self.subscriptions = RemoteSubscriptions(row_of(), "edge", self.site, self.log)

    def connect(self, address=0, present=True, expiry_s=-1, **login):
        """Return the filters that the uplink unsubscribes from."""
        link, ended = link_to(address, **login), []
        self.site.turn.router.port(UplinkPort).unsubscribe = lambda name, filters, now: ended.extend(filters)
        event = Event(link.login, CONNECTED)
        event.present, event.expiry_s = present, expiry_s
        self.subscriptions.connected(link, event, 0)
        return ended


@pytest.fixture
def rig(tmp_path):
    return Rig(tmp_path)


def test_an_unanswered_unsubscribe_is_repeated_until_the_remote_session_has_ended(rig):
    rig.connect(beat_topic="beat")
    rig.subscriptions.use(row_of("a"), "edge")
    assert rig.connect() == ["b", "beat"]
    assert rig.connect() == ["b", "beat"]
    assert rig.connect(present=False) == []
    assert rig.connect() == []


@pytest.mark.parametrize(("address", "clean", "to_visit"), [(0, False, 0), (1, False, 1), (1, True, 0)])
def test_a_persistent_session_at_a_standby_address_is_visited(rig, address, clean, to_visit):
    rig.connect(address, clean=clean)
    assert rig.subscriptions.unvisited() == to_visit
    rig.subscriptions.disown()
    assert rig.subscriptions.unvisited() == 0


@pytest.mark.parametrize(("address", "visits", "ended"), [(0, False, []), (1, False, ["a", "b"]), (1, True, [])])
def test_only_a_move_to_another_session_ends_the_old_subscriptions(rig, address, visits, ended):
    rig.connect()
    attempt = link_to(address, visits=visits)
    rig.subscriptions.replacing(link_to(0), attempt)
    assert attempt.login.ends_filters == ended
    assert rig.subscriptions.asked(link_to(1).login) == set(ended)


@pytest.mark.parametrize(("granted_s", "warnings"), [(-1, 0), (0, 1), (599, 1), (600, 0)])
def test_a_lowered_session_expiry_is_warned_of_once(rig, granted_s, warnings):
    for _ in range(2):
        rig.connect(expiry_s=granted_s, session_expiry_s=600)
    assert rig.log.warn.call_count == warnings


@pytest.mark.parametrize(
    ("ports", "client_id", "note"),
    [([2], "edge", "removed address 127.0.0.1:1"), ([1], "new", "former client id edge")],
)
async def test_a_session_that_has_left_the_settings_is_visited_after_a_restart(rig, tmp_path, ports, client_id, note):
    rig.connect()
    await rig.site.remembered.save()
    restarted = RemoteSubscriptions(row_of(ports=ports), client_id, Mock(remembered=SavedState(tmp_path)), rig.log)
    former = restarted.former
    assert restarted.unvisited() == 1
    assert note in former.notes()[0]
    assert former.admits(former.visit(*former.left()), link_to().login)


@pytest.mark.parametrize(
    ("login", "visits", "reason"),
    [
        ({"password": b"earlier"}, 1, "credentials have changed"),
        ({"username": "earlier"}, 1, "credentials have changed"),
        ({"contested": True}, 1, "another client"),
        ({}, VISITS_MAX + 1, "cannot be reached"),
    ],
)
def test_a_former_session_that_cannot_be_visited_is_given_up_with_a_warning(rig, login, visits, reason):
    rig.connect(**login)
    rig.subscriptions.use(row_of(ports=[2]), "edge")
    former, attempt = rig.subscriptions.former, link_to().login
    admitted = [former.admits(former.visit(*former.left()), attempt) for _ in range(visits)]
    assert admitted == [True] * (visits - 1) + [False]
    assert reason in rig.log.warn.call_args.args[0]
    assert former.left() == []
