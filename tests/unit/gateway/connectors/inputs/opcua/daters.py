"""A ``Dater`` as an input makes it."""

from gateway.connectors.inputs.opcua.clocks import Clocks
from gateway.connectors.inputs.opcua.dating import Dater
from tests.unit.gateway.connectors.inputs.running import row_of


def dater_of(time_from="source", offset=0, complete_to=0, is_confirmed=True, **keys):
    """``offset`` is the gateway's time minus the server's."""
    clocks = Clocks(row_of("plc", "opc.tcp://127.0.0.1", "", time_from=time_from, **keys))
    clocks.measure(offset, offset, is_confirmed)
    return Dater(time_from, clocks, {}, complete_to)
