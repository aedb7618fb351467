"""Ask the pair service to hand over to the other box."""

from gateway.appliance.root_service.call import Call
from gateway.common.errors import RefusedError
from gateway.common.installation import pair
from gateway.common.installation.pair_checks import require_status, require_switchable
from gateway.common.installation.privileged import PrivilegedError


def switch(call: Call) -> None:
    try:
        require_switchable(require_status(call.system.root))
    except RefusedError as error:
        raise PrivilegedError(str(error)) from None
    call.afterwards = (call.system.root / pair.SWITCH).touch
