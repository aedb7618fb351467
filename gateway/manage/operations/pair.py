"""The standby pair that a flashed gateway may consist of."""

from gateway.common.auth.tokens import ADMIN, READ_ONLY
from gateway.common.installation import privileged
from gateway.common.installation.pair_checks import require_status, require_switchable
from gateway.common.status.pair import PairStatus
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation


@operation("GET", "/pair", READ_ONLY)
def status(gateway: Gateway) -> PairStatus:
    """Return the state of a standby pair, and the role of each box. Refused on a single gateway."""
    return require_status()


@operation("POST", "/pair/switch", ADMIN, slow=True)
def switch(gateway: Gateway) -> dict[str, str]:
    """Hand over to the other box of a pair, two seconds after the response. Refused unless that box is ready."""
    before = require_status()
    require_switchable(before)
    privileged.pair_switch()
    return {"switching_to": before["other"]["box"]}
