import contextlib
from unittest import mock

import pytest

from gateway.appliance.pair import status, updating
from gateway.appliance.updates.update_history import CONFIRMED
from tests.unit.gateway.appliance.pair.samples import ACTIVE, EQUAL, SECTION, STANDBY


def ended(outcome):
    return {"pending": None, "ended": [{"outcome": outcome, "version": "0.7.0", "reason": "no broker"}]}


def install(version="0.7.0"):
    return updating.install_on_standby(mock.Mock(holds=mock.Mock(version=version)), False, mock.Mock())


@contextlib.contextmanager
def standby(beat=STANDBY):
    """Yield the channel to it."""
    requests = mock.MagicMock()
    requests.request.return_value.__enter__.return_value.receive.return_value = {}
    requests.ask.return_value = ended(CONFIRMED)
    pair = status.describe(SECTION, EQUAL, ACTIVE, beat, "", 0)
    with mock.patch.multiple(updating, channel=requests, read_status=lambda: pair, own_ends=object, POLL_S=0):
        yield requests


def test_install_waits_through_the_reboot_and_the_trial():
    with standby() as requests:
        requests.ask.side_effect = [OSError(), {"pending": {}}, ended(CONFIRMED)]
        install()
    assert requests.ask.call_count == 3


def test_failed_trial_gives_its_reason():
    with standby() as requests:
        requests.ask.return_value = ended("rolled back")
        with pytest.raises(OSError, match="no broker; the active box is unchanged"):
            install()


@pytest.mark.parametrize("beat", [None, STANDBY._replace(version="0.7.0")])
def test_absent_or_updated_standby_is_skipped(beat):
    with standby(beat) as requests:
        install()
    assert not requests.request.called


def test_unready_standby_is_refused():
    with standby(STANDBY._replace(has_cable=False)), pytest.raises(OSError, match="cannot take over"):
        install()


@pytest.mark.parametrize(
    ("version", "here", "there"), [("0.6.0", True, True), ("0.7.0", False, True), ("0.5.9", True, False)]
)
def test_rollback_spares_the_older_box(version, here, there):
    with standby(STANDBY._replace(version=version)) as requests:
        assert updating.roll_back_standby(5, True, mock.Mock()) == here
    assert requests.ask.called == there


def test_standby_is_not_rolled_back_if_the_active_box_cannot_follow():
    with standby() as requests, pytest.raises(OSError, match="no version to roll back to"):
        updating.roll_back_standby(5, False, mock.Mock())
    assert not requests.ask.called


def test_older_spare_catches_up_alone():
    with standby(STANDBY._replace(version="0.5.9")) as requests:
        assert not install(ACTIVE.version)
    assert requests.request.called
