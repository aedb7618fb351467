"""The states of all destinations, whatever their kind."""

from gateway.common.auth.tokens import READ_ONLY
from gateway.common.control import commands
from gateway.manage.delivery.destination_states import DestinationState, find_destinations, state_of
from gateway.manage.doctor.examination import examine
from gateway.manage.gateway import Gateway, current_settings
from gateway.manage.operation import operation


@operation("GET", "/destinations", READ_ONLY)
def list_(gateway: Gateway) -> list[DestinationState]:
    """List the databases, collectors, uplinks and other subscribers, each with its state, cause and next step."""

    reasons = examine(gateway).reasons
    sessions = gateway.ask(commands.sessions_by_role)["receivers"]
    found = find_destinations(current_settings(gateway), gateway.ask(commands.status), sessions)
    return [state_of(destination, reasons) for destination in found]
