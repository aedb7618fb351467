"""The store changes its format only when no automatic rollback can follow."""

from pathlib import Path

import pytest

from gateway.broker.server.format_gate import PROVEN_MS, FormatGate
from gateway.broker.store.driver import KEY_RUNNING
from gateway.common.installation.pair import UNSETTLED
from gateway.common.installation.slots import SWITCHING, TRIAL

USED = {KEY_RUNNING: 0}
SWITCH = {"store.min_reader": 5}


def test_store_changes_format_after_a_stable_period_on_a_non_appliance_host(tmp_path: Path) -> None:
    assert FormatGate({}, 5, tmp_path).rows("auto", 5) == SWITCH
    gate = FormatGate(USED, 5, tmp_path)
    assert [gate.rows("auto", now) for now in (5, PROVEN_MS, PROVEN_MS + 5)] == [{}, {}, SWITCH]
    assert gate.rows("compressed", 5) == SWITCH and gate.rows("compatible", 2 * PROVEN_MS) == {}


@pytest.mark.parametrize("marker", [TRIAL, SWITCHING, UNSETTLED])
@pytest.mark.parametrize("meta", [USED, {}])
def test_appliance_changes_format_only_after_the_update_is_confirmed(
    tmp_path: Path, marker: str, meta: dict[str, int]
) -> None:
    (tmp_path / marker).parent.mkdir(parents=True)
    for name in ("run/forebay-boot.env", marker):
        (tmp_path / name).touch()
    gate = FormatGate(meta, 0, tmp_path)
    assert gate.rows("auto", 9 * PROVEN_MS) == gate.rows("compressed", 9 * PROVEN_MS) == {}
    (tmp_path / marker).unlink()
    assert gate.rows("auto", 0) == SWITCH and gate.rows("compatible", 0) == {}


def test_rollback_is_expected_by_setting_or_during_a_trial(tmp_path):
    gate = FormatGate(USED, 0, tmp_path)
    assert (gate.expects_rollback("auto"), gate.expects_rollback("compatible")) == (False, True)
    (tmp_path / "run").mkdir()
    (tmp_path / TRIAL).touch()
    assert gate.expects_rollback("auto")
