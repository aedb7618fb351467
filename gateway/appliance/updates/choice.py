"""Choose this machine's updater."""

from pathlib import Path

from gateway.appliance.updates.updater import Updater
from gateway.common.installation.pair import is_member
lazy from gateway.appliance.pair.updater import PairUpdater


def updater_for(root: Path, config: Path | None = None, data_dir: str | None = None) -> Updater:
    if not is_member(root):
        return Updater(root, config, data_dir)
    return PairUpdater(root, config, data_dir)
