"""Choose this machine's updater."""

from pathlib import Path

from gateway.appliance.updates.updater import Updater
from gateway.common.installation.pair import is_member


def updater_for(root: Path, config: Path | None = None, data_dir: str | None = None) -> Updater:
    if not is_member(root):
        return Updater(root, config, data_dir)
    from gateway.appliance.pair.updater import PairUpdater  # a single gateway does not load it

    return PairUpdater(root, config, data_dir)
