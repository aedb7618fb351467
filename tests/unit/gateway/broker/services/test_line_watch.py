"""What a central gateway knows of its admitted lines, and the summary that a line sends."""

import io
import json

import pytest

from gateway.broker.core.model import line_contacts
from gateway.broker.features.conversion.line_series import LineSeries
from gateway.broker.features.line_port import LinePort
from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.net.connection import Turn
from gateway.broker.services.base import Context
from gateway.broker.services.facts.from_lines import FromLines, by_gateway
from gateway.broker.services.line_watch import LineWatch
from gateway.broker.services.uplink.summary_format import decoded, encoded
from gateway.common.base.uplink_config import COMPLETE_SUFFIX, FACTS, OUT, SUMMARY, SUMMARY_BYTES_MAX, Rule
from gateway.common.settings.table import Settings
from gateway.common.status.facts import GAP, INTERRUPTION, Gap, Sweep, unpack
from gateway.common.util.log import Log
from gateway.manage.wording import line_text
from tests.support.core.core_rig import broker, connect
from tests.support.core.patching import patches_core
from tests.support.uplink import uplink_rig

NAME = "lyon/line-4"
WELL = {"name": NAME, "version": "1.2.3", "health": "ok", "problems": [], "problem_count": 0, "queued": 7}


class Fleet:
    """A line and its central gateway in memory."""

    def __init__(self, admitted=(NAME,)):
        self.central = broker(trusted_time_users=list(admitted))
        self.line = uplink_rig.gateway(uplink_rig.uplink(Rule(OUT, "#")))
        self.port = self.line.router.port(UplinkPort)
        self.settings = Settings(timestamp_trusted_users=list(admitted))
        self.start_watch()

    def start_watch(self):
        central = self.central
        turn = Turn(central.router, lambda: central.now, lambda run: None, lambda now: None, lambda peer, error: None)
        self.watch = LineWatch(Context(turn, Log(io.StringIO()), rows=dict(central.store.bridge)), self.settings)
        self.watch.configure(self.settings)

    def join(self, announces=True):
        login = uplink_rig.login()
        login.username, login.beat_topic, login.announces = NAME, "forebay/heartbeat/up", announces
        self.link = uplink_rig.Joined(self.line, self.central, login)
        uplink_rig.settle(self.link)

    def send(self, summary):
        assert self.port.takes_summary("up")
        self.port.send_summary("up", summary)
        self.line.pump()
        uplink_rig.settle(self.link)

    def restart_central(self):
        self.watch.status()
        self.central.advance(60_000)
        self.central.crash()
        self.start_watch()

    def row(self):
        (row,) = self.watch.status()
        return row


def test_line_has_a_row_from_its_admission_to_its_dismissal():
    fleet = Fleet()
    assert (fleet.row()["name"], fleet.row()["state"]) == (NAME, "not seen yet")
    fleet.join()
    assert (fleet.row()["state"], fleet.row()["summary"]) == ("connected", None), "it needs no summary"
    fleet.send(encoded(WELL))
    assert fleet.row()["summary"] == WELL

    fleet.link.cut()
    fleet.central.advance(9000)
    assert fleet.row() == {"name": NAME, "state": "silent", "silent_s": 9, "last_seen_s": 9, "summary": WELL}
    fleet.restart_central()
    assert [fleet.row()[key] for key in ("state", "silent_s", "summary")] == ["silent", 0, WELL]

    fleet.watch.configure(Settings())
    fleet.central.advance(60_000)
    assert fleet.watch.status() == [] and not [key for key in fleet.central.store.bridge if NAME in key]


def test_summary_reaches_no_subscriber_and_no_device_of_the_line_can_send_one():
    fleet = Fleet()
    fleet.join()
    subscriber = connect(fleet.central, "other line")
    subscriber.subscribe("#")
    fleet.send(encoded(WELL))
    subscriber.expect_nothing()

    forged = encoded(WELL | {"health": "failing"}).decode()
    connect(fleet.line, "plc").publish("a", b"", 0, user_property=[(SUMMARY.decode(), forged)])
    uplink_rig.settle(fleet.link)
    subscriber.expect("PUBLISH")
    assert fleet.row()["summary"] == WELL


def test_line_that_is_not_admitted_sends_no_summary():
    fleet = Fleet(admitted=())
    fleet.join()
    assert not fleet.port.takes_summary("up") and fleet.watch.status() == []


def test_trusted_program_is_no_line_even_after_a_restart():
    fleet = Fleet()
    fleet.join(announces=False)
    fleet.link.cut()
    fleet.restart_central()
    assert fleet.watch.status() == []


def test_oversized_summary_is_not_kept():
    fleet = Fleet()
    fleet.join()
    fleet.send(json.dumps(WELL | {"more": "x" * SUMMARY_BYTES_MAX}).encode())
    assert fleet.row()["summary"] is None


@pytest.mark.parametrize("letter", ["x", '"', "\U0001f3ed", "\x1b", "\udc80"])
def test_summary_has_a_limit_and_counts_what_it_leaves_out(letter):
    data = encoded(WELL | {"name": "\U0001f3ed" * 64, "problems": [letter * 5000] * 900, "problem_count": 900})
    summary = decoded(data)
    assert len(data) <= SUMMARY_BYTES_MAX and summary["problem_count"] == 900
    assert 1 <= len(summary["problems"]) <= 3 and all(map(str.isprintable, summary["problems"]))


@pytest.mark.parametrize("wrong", [{"health": "fine"}, {"health": []}, {"queued": 1e999}, {"problems": 3}, {"name": 4}])
def test_faulty_summary_counts_as_none(wrong):
    assert decoded(json.dumps(WELL | wrong).encode()) is None
    assert decoded(b"") is decoded(b"[]") is decoded(b"\xff") is None


def test_two_lines_with_one_login_are_named():
    fleet = Fleet()
    for client_id in ("three", "three", "four"):
        connect(fleet.central, client_id, username=NAME, user_property=[("uplink-origin", client_id)])
        assert line_text.state_of(fleet.row()) == ("attention" if client_id == "four" else "connected")
    assert "share this login (four, three)" in line_text.remarks_on(fleet.row())[0]


def uplink_to(fleet, client_id):
    return connect(fleet.central, client_id, username=NAME, user_property=[("uplink-origin", client_id)])


def send_facts(uplink, number, message):
    is_complete = message == b"complete"
    value = str(number) + COMPLETE_SUFFIX.decode() * is_complete
    uplink.publish("forebay/heartbeat/facts", message, 0, user_property=[(FACTS.decode(), value)])


def test_line_is_not_complete_while_uplinks_share_its_login_nor_by_a_mixed_round():
    fleet = Fleet()
    first, second = uplink_to(fleet, "first"), uplink_to(fleet, "second")
    facts = fleet.central.router.port(LinePort).facts()[NAME]
    send_facts(first, 0, b"machines")
    send_facts(second, 0, b"complete")
    assert facts.complete == b""
    send_facts(first, 1, b"machines")
    send_facts(second, 1, b"gap")
    first.disconnect()
    send_facts(second, 2, b"complete")
    assert facts.complete == b""
    send_facts(second, 0, b"complete")
    assert facts.complete == b"complete"


@patches_core
@pytest.mark.parametrize(("number", "message", "remark"), [(2, b"x", "max_packet_size"), (1, b"x" * 200, "exceed")])
def test_row_says_why_a_line_is_no_longer_called_complete(monkeypatch, number, message, remark):
    monkeypatch.setattr(line_contacts, "FACTS_BYTES_MAX", 200)
    uplink = uplink_to(fleet := Fleet(), "line")
    send_facts(uplink, 0, b"machines")
    send_facts(uplink, number, message)
    assert line_text.state_of(fleet.row()) == "attention" and remark in line_text.remarks_on(fleet.row())[0]
    send_facts(uplink, 0, b"machines")
    assert (line_text.state_of(fleet.row()), line_text.remarks_on(fleet.row())) == ("connected", [])


def test_line_gets_the_central_gateways_losses_but_not_its_crashes_or_interruptions():
    lost = Gap("db", 9, 1, GAP, "", "t", ".*", 1, 2, "table_lost", None, False, False)
    own = {lost, lost._replace(id=2, cause="crash"), lost._replace(id=3, kind=INTERRUPTION, cause="connection")}
    series = LineSeries()
    series.mark("other/topic", NAME, NAME, sends_rules=True)
    (told,) = FromLines().changes({NAME: line_contacts.LineFacts()}, by_gateway(own, series), Sweep("db", 9, 0, 0))
    assert (told.gateway, [fact.id for fact in unpack(told.message) if isinstance(fact, Gap)]) == (NAME, [1])
