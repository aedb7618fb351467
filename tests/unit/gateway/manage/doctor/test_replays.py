import pytest

from gateway.manage.doctor.finding import finding_of
from gateway.manage.doctor.replays import check
from tests.support.sparkplug.replay_rig import status_row


def found(**changes: object) -> dict[str, str]:
    return {finding.code: finding.what for finding in map(finding_of, check([status_row(**changes)]))}


def test_a_working_replay_has_no_finding() -> None:
    assert found() == {}


def test_finding_names_why_a_replay_is_waiting() -> None:
    assert "TCP: refused" in found(state="disconnected", error="TCP: refused")["replay_waiting"]
    assert "scada has no online STATE" in found(state="waiting_for_host")["replay_waiting"]
    assert "scada has no online STATE" in found(state="disconnected", uplink=None)["replay_waiting"]
    assert "node g/n: not authorized" in found(error="node g/n: not authorized")["replay_error"]


def test_a_direct_host_that_lacks_a_node_is_an_error() -> None:
    assert [
        one.severity for one in map(finding_of, check([status_row(uplink=None, error="it does not subscribe")]))
    ] == ["error"]


def test_replay_dead_letters_and_replay_settings_that_lose_data_are_reported() -> None:
    assert list(found(primary_host=None, stand_in=False)) == ["replay_no_host"]
    assert list(found(stand_in=False, dead_letters=2)) == ["replay_dead_letters", "replay_no_stand_in"]


def test_unlimited_replay_rate_and_an_ignored_host_state_are_reported() -> None:
    assert list(found(unlimited=True)) == ["replay_unlimited"]
    said = found(state="waiting_for_host", ignored_state="ignored an online STATE: its timestamp is 9 ms older")
    assert said == {"replay_state_ignored": "the broker wan ignored an online STATE: its timestamp is 9 ms older"}


@pytest.mark.parametrize(
    ("changes", "of_uplink", "of_host"),
    [
        ({"unlimited": True}, "max_rate of that destination", "primary_host.max_rate"),
        ({"stand_in": False}, "uplink.sparkplug.stand_in = true", "primary_host.stand_in = true"),
        ({"state": "disconnected"}, "restore the link", "start the host"),
        ({"state": "waiting_for_host"}, "correct uplink.sparkplug.primary_host", "correct primary_host.id"),
        ({"ignored_state": "ignored it"}, "forebay uplink pause wan", "restart the host"),
    ],
)
def test_the_fix_differs_between_an_uplink_and_a_direct_host(changes, of_uplink, of_host):
    uplink, host = map(finding_of, check([status_row(**changes), status_row(uplink=None, **changes)]))
    assert of_uplink in uplink.setting
    assert of_host in host.setting and "uplink" not in host.setting
    assert host.what.startswith("primary host scada")
