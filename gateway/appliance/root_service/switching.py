"""Ask the pair service to hand over to the other box."""

from gateway.appliance.root_service.call import Call
from gateway.common.errors import RefusedError, reraised
from gateway.common.installation import pair
from gateway.common.installation.pair_checks import require_status, require_switchable
from gateway.common.installation.privileged import PrivilegedError


def switch(call: Call) -> None:
    with reraised(RefusedError, as_=PrivilegedError):
        require_switchable(require_status(call.system.root))
    call.afterwards = (call.system.root / pair.SWITCH).touch
