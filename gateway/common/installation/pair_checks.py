"""The conditions of the pair's commands, which the CLI, the API and the root service share."""

from pathlib import Path

from gateway.common.errors import RefusedError
from gateway.common.installation import pair
from gateway.common.status.pair import ACTIVE, PairStatus


def require_status(root: Path = pair.ROOT) -> PairStatus:
    """Return the pair's status. Raises RefusedError if there is none."""
    if status := pair.read_status(root):
        return status
    if pair.is_member(root):
        raise RefusedError("the pair service has not started: see journalctl --unit forebay-pair")
    raise RefusedError(
        "this is a single gateway: a pair needs a [pair] section in both setup files before the first boot"
    )


def require_switchable(status: PairStatus) -> None:
    """Raise RefusedError unless this box can hand over to the other."""
    if status["this"]["role"] != ACTIVE:
        raise RefusedError(f"cannot switch: box {status['this']['box']} is the standby; only the active box hands over")
    if not status["can_switch"]:
        raise RefusedError(f"cannot switch: {status['reason'] or 'the other box is not ready'}")
