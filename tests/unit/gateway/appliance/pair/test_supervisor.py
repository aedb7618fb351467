import dataclasses
import itertools
import socket
from unittest import mock

import pytest

from gateway.appliance.pair import election, heartbeat, memory, supervisor
from gateway.appliance.pair.box import Box
from gateway.appliance.pair.jobs import Result
from gateway.common.installation import settings_gate
from gateway.common.installation.pair import RUNTIME, SWITCH, read_status
from tests.unit.gateway.appliance.pair.samples import EQUAL, SECTION, loopback_ends


def stand_in(root, letter, ends):
    (root / RUNTIME).mkdir(parents=True)
    box = mock.Mock(Box, root=root, folder=root, ends=ends, section=dataclasses.replace(SECTION, box=letter))
    answers = {
        "mirror": EQUAL,
        "volume_bytes": 1,
        "partition_bytes": 1,
        "has_cable": True,
        "has_volume_errors": False,
        "take_failure": "",
        "defect": "",
        "broker_answers": True,
        "is_disk_hung": False,
        "has_valid_clock": True,
        "follow_clock": False,
        "create_volume": "volume",
    }
    for name, answer in answers.items():
        getattr(box, name).return_value = answer
    return box


def finished_job(work):
    try:
        result = Result(work())
    except OSError as error:
        result = Result(error=str(error))
    return mock.Mock(result=lambda: result)


class Pair:
    """Two supervisors with real heartbeats, on a simulated clock."""

    def __init__(self, top):
        self.now, self.elected = 0.0, None
        self.a, self.b = (
            stand_in(top / letter, letter, ends) for letter, ends in zip("ab", loopback_ends(), strict=True)
        )
        with mock.patch("time.monotonic", return_value=self.now):
            self.supervisors = {
                "a": supervisor.Supervisor(self.a, "0.6.0", "1"),
                "b": supervisor.Supervisor(self.b, "0.6.0", "2"),
            }

    def run(self):
        for _ in range(24):
            self.now += heartbeat.INTERVAL_S
            for each in self.supervisors.values():
                each._step(self.now)
            candidates = [letter for letter, each in self.supervisors.items() if each._priority is not None]
            if self.elected not in candidates:
                self.elected = min(candidates, default=None)


@pytest.fixture
def pair(tmp_path, monkeypatch):
    pair = Pair(tmp_path)
    monkeypatch.setattr(supervisor, "Job", finished_job)
    monkeypatch.setattr(election, "is_elected", lambda section: section.box == pair.elected)
    pair.run()
    yield pair
    for each in pair.supervisors.values():
        each._listener.close()
        each._heartbeats._socket.close()


def test_box_a_founds_the_pair(pair):
    assert (pair.a.start.call_count, pair.b.start.call_count) == (1, 0)
    assert read_status(pair.b.root)["state"] == "protected"
    assert memory.load(pair.b.folder).volume_id == "volume"


def test_pair_is_protected_only_while_the_active_broker_answers(pair):
    pair.a.broker_answers.return_value = pair.b.broker_answers.return_value = False
    pair.run()
    for box in (pair.a, pair.b):
        found = read_status(box.root)
        assert (found["state"], found["reason"]) == ("unprotected", "the broker of the active box does not answer yet")
    pair.a.broker_answers.return_value = True
    pair.run()
    assert [read_status(box.root)["state"] for box in (pair.a, pair.b)] == ["protected", "protected"]
    assert not pair.a.stop.called


def test_switch_hands_over_once_and_without_doubt(pair):
    (pair.a.root / SWITCH).touch()
    pair.run()
    pair.b.start.assert_called_once_with(in_doubt=False, peer_hostname=socket.gethostname())
    assert not (pair.a.root / SWITCH).exists()


def test_only_the_standby_of_a_serving_box_wakes_for_heartbeats(pair):
    active, standby = pair.supervisors.values()
    assert (active._wakeups(pair.now), standby._wakeups(pair.now)) == ([], [standby._heartbeats.fileno()])
    active.end()
    standby.end()
    pair.run()
    assert (active._wakeups(pair.now), standby._wakeups(pair.now)) == ([], [])


def test_failed_broker_hands_over_with_an_alarm(pair):
    pair.a.take_failure.return_value = "watchdog"
    pair.run()
    found = read_status(pair.b.root)
    assert (found["this"]["role"], found["reason"]) == ("active", "box a has failed: watchdog")


def test_failure_that_both_boxes_share_costs_one_switch(pair, monkeypatch):
    monkeypatch.setattr(supervisor, "FAILURE_S", 20)
    for box in (pair.a, pair.b):
        box.take_failure.side_effect = itertools.chain(["the broker cannot start"], itertools.repeat(""))
        pair.run()
    pair.run()
    assert (pair.a.stop.call_count, pair.b.stop.call_count) == (1, 0)


def test_standby_saves_the_time_that_it_gets(pair):
    assert not pair.b.save_clock.called
    pair.b.follow_clock.return_value = True
    pair.run()
    assert pair.b.save_clock.called


def test_box_that_cannot_stop_reboots(pair):
    pair.a.stop.side_effect = OSError("busy")
    pair.supervisors["a"].end()
    pair.run()
    assert pair.a.reboot.called


@pytest.mark.parametrize(
    ("version", "marker", "is_frozen"),
    [
        ("0.6.0", None, False),
        ("0.6.0", supervisor.SWITCHING, False),
        ("0.10.0", None, False),
        ("0.6.0", supervisor.TRIAL, True),
        ("0.10.0", supervisor.TRIAL, True),
        ("0.5.0", None, True),
    ],
)
def test_settings_are_frozen_only_for_a_standby_that_is_older_or_on_trial(pair, version, marker, is_frozen):
    pair.supervisors["b"]._version = version
    if marker:
        (pair.b.root / marker).touch()
    pair.run()
    assert (settings_gate.refusal(pair.a.root) is not None) == is_frozen


def test_standby_that_dies_in_an_update_freezes_the_settings_only_for_a_while(pair):
    active, standby = pair.supervisors.values()
    (pair.b.root / supervisor.TRIAL).touch()
    pair.run()
    active._step(pair.now + 1)  # it reads the last heartbeat
    active._step(pair.now + 9 * 60)
    assert "switch it off, and repeat the change after 10 minutes" in settings_gate.refusal(pair.a.root)
    pair.now += 11 * 60
    active._step(pair.now)
    assert settings_gate.refusal(pair.a.root) is None

    (pair.b.root / supervisor.TRIAL).unlink()
    standby._version = "0.5.0"
    pair.run()
    assert settings_gate.refusal(pair.a.root), "the box is back, and has rolled back"


def test_only_the_box_that_joins_skips_its_card(pair):
    assert (pair.a.join.call_count, pair.b.join.call_count) == (0, 1)


def test_lost_further_address_causes_one_election_and_no_switch(pair, monkeypatch):
    stand = mock.Mock()
    monkeypatch.setattr(election, "lacks_address", lambda section: True)
    monkeypatch.setattr(election, "stand", stand)
    pair.run()
    assert [call.args[1] for call in stand.call_args_list] == [None, 3]
    assert not pair.a.stop.called
