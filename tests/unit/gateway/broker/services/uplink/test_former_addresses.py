"""What is remembered of a remote session, and with which settings it may be visited."""

import dataclasses
from pathlib import Path
from unittest.mock import Mock

import pytest

from gateway.broker.services.uplink.former_addresses import KEPT_MAX, DialTarget, FormerSessions
from gateway.broker.services.uplink.saved_state import SavedState
from gateway.common.base.uplink_config import Login
from gateway.common.settings.groups.uplink import parsed
from gateway.common.settings.uplink_kinds import Remote

ROW = parsed(
    {
        "name": "u",
        "addresses": ["wss://127.0.0.1:1/m"],
        "rules": [{"direction": "both", "filter": "a", "remote_prefix": "r/"}],
    },
    "",
)


def subscribe(former, client_id, remote=ROW.addresses[0]):
    login = Login("u", "127.0.0.1:1", client_id)
    former.ask(login.remote, client_id, {"r/a"})
    former.note(DialTarget(ROW, remote, client_id), login)
    return login


@pytest.mark.parametrize(
    "change", [{"insecure": True}, {"verify_name": False}, {"server_name": "x"}, {"ca": Path("x")}, {"cert": Path("x")}]
)
def test_former_session_is_visited_only_with_its_own_tls_settings(tmp_path, change):
    former, changed = FormerSessions(ROW, "old", SavedState(tmp_path), Mock()), dataclasses.replace(ROW, **change)
    login = subscribe(former, "old")
    former.use(changed, "new")
    target = former.visit(*former.left())
    assert [former.admits(target, login), former.admits(target._replace(row=changed), login)] == [True, False]


def test_newest_sessions_are_kept_once_each_and_without_their_query(tmp_path):
    former = FormerSessions(ROW, "new", SavedState(tmp_path), Mock())
    for number in [*range(30), 29]:
        subscribe(former, str(number), Remote("wss", "127.0.0.1", 1, "/m?token=x"))
    assert [(session.client_id, session.path, session.filters) for session in former.left()] == [
        (str(number), "/m", ["r/a"]) for number in range(29 - KEPT_MAX, 30)
    ]


@pytest.mark.parametrize(
    ("place", "filter", "warns"), [("old:1", "r/a", True), ("old:1", "beat", False), ("127.0.0.1:1", "r/a", False)]
)
def test_unrecorded_session_is_reported_if_it_takes_data_at_a_removed_address(tmp_path, place, filter, warns):
    saved, warn = SavedState(tmp_path), Mock()
    saved.ask("u", place, {filter})
    FormerSessions(ROW, "id", saved, warn)
    assert warn.called == warns
