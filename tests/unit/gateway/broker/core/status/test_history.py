"""The status of the history."""

import pytest

from gateway.broker.core.status.history import status
from tests.unit.gateway.broker.core.known_state import (
    START,
    START_UTC,
    assert_items,
    bare_core,
    persistent_session,
    with_fields,
)


def test_history_that_is_stopped_and_too_short():
    core = bare_core(log_keep_age_s=61)
    history = with_fields(
        core.log.history,
        on=True,
        oldest=START_UTC - 90_000,
        file_bytes=500,
        is_full=True,
        stopped_by="disk",
        unmoved=[(1, 2)],
    )
    history.coverage.begin_at(START_UTC - 60_000, "size")
    history.coverage.add_hole(START_UTC - 9, START_UTC - 5, "damage")
    core.quota.history_bytes = 40
    assert status(core, START) == {
        "state": "stopped",
        "bytes": 540,
        "since": START_UTC - 60_000,
        "reach_s": 60,
        "limited_by": "size",
        "stopped_by": "disk",
        "holes": [{"from": START_UTC - 9, "to": START_UTC - 5, "cause": "damage"}],
        "erasing": False,
        "moving": True,
        "cut_short": True,
        "wanted_s": 61,
    }
    assert not status(core, START + 1000)["cut_short"]
    with_fields(history, on=False, is_full=False)
    assert_items(status(core, START), state="off", since=None, stopped_by=None, holes=[], moving=False, cut_short=False)


@pytest.mark.parametrize(
    ("limits", "on", "client_id", "state"),
    [
        ({}, False, "$uplink/up", "off"),
        ({"history_bytes": 0}, False, "$uplink/up", "off"),
        ({"log_keep_bytes": 1}, False, "$uplink/up", "retained_log"),
        ({}, True, "laptop", "unused"),
        ({}, True, "$uplink/up", "on"),
    ],
)
def test_state_tells_why_nothing_is_kept(limits, on, client_id, state):
    core = bare_core(**limits)
    persistent_session(core, client_id)
    with_fields(core.log.history, is_attached=True, on=on)
    assert_items(status(core, START), state=state)


def test_erasure_shows_while_the_files_are_deleted():
    core = bare_core()
    core.log.history.is_erasing = True
    assert status(core, START)["erasing"]
