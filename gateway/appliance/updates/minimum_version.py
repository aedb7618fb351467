"""The oldest version that may run on an appliance which has run this one.

An older version may misread the data, and may ignore the lock on the signers. So it is neither installed nor rolled
back to, and this version does not begin a trial that could end in it.
"""

from typing import Final

from gateway.appliance.updates.bundle import BundleError
from gateway.appliance.updates.update_history import read_history, release_numbers
from gateway.common.installation.slots import Appliance, other

MINIMUM: Final = "0.10.0"


def is_supported(version: str) -> bool:
    return release_numbers(version) >= release_numbers(MINIMUM)


def require_supported(version: str) -> None:
    """Raise BundleError for a version that is too old."""
    if not is_supported(version):
        raise BundleError(f"version {version} cannot use the data of this gateway: expected {MINIMUM} or later")


def refusal_of_trial(where: Appliance) -> str:
    """Say why the running version must end its trial before it touches any data, or return "".

    The old updater cannot refuse, since a bundle has no way to tell it. But it records the version in each slot.
    """
    history = read_history(where.state_dir)
    previous = history.slots.get(other(where.slot))
    is_forced = history.pending is not None and history.pending.no_rollback
    if previous is None or is_supported(previous.version) or is_forced:
        return ""
    return (
        f"version {previous.version} could not return after this update: install {MINIMUM} first, "
        "which is published in the same list of releases"
    )
