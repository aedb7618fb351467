"""The records of changes are in a backup, and survive a rollback to the release before them."""

import json
import shutil

import pytest

from tests.compat.release import Gateway, configure
from tests.support.process.harness import gateway_root

FILE = "-c forebay.toml"


@pytest.mark.parametrize("version", ["0.7.0"])
def test_records_survive_a_rollback_and_a_restore_by_either_release(released, tmp_path):
    folder = configure(tmp_path / "site")

    def lines(gateway):
        return [change["lines"] for change in json.loads(gateway.cli(f"changes --json {FILE}"))]

    first, second = ["mqtt.max_inflight: from 32 (default) to 5"], ["sys_interval: from 10s (default) to 3s"]
    with Gateway(released, folder):
        pass
    with Gateway(gateway_root(), folder) as new:
        new.cli(f"config set mqtt.max_inflight=5 {FILE}")
        new.cli(f"backup new.backup {FILE}")
    with Gateway(released, folder) as old:
        assert "config.change" in old.cli(f"audit --changes {FILE}")
        old.cli(f"config set sys_interval=3s {FILE}")
    with Gateway(gateway_root(), folder) as new:
        assert lines(new) == [first, second]
        new.cli(f"undo 1 {FILE}")
        assert new.cli(f"config get mqtt.max_inflight {FILE}") == "32\n"

    new.cli("restore new.backup --replace")
    assert lines(new) == [first]
    shutil.rmtree(folder / "data/changes")
    old.cli("restore new.backup --replace")
    assert lines(new) == [first]
