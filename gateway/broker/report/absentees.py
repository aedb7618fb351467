"""The publishers that a stop or a crash has disconnected, and that do not return after the start.

Such a device has frozen before the stop, or has died during it. Its interruption begins with its last packet. After
a crash, it begins with the last save.
"""

from gateway.broker.report.last_heard import LastHeard
from gateway.broker.report.ledger import Ledger
from gateway.broker.report.stops import RETURN_MS


def follow(ledger: Ledger, running_ms: int) -> None:
    """Forget those that are back, under any client id. Once a return is overdue, open the others' interruptions."""
    state, outcomes = ledger.state, ledger.port.state
    if not state.left_at_stop:
        return
    last_heard = LastHeard(ledger)
    for client_id, (topics, since) in list(state.left_at_stop.items()):
        if ledger.port.is_connected(client_id) or any(map(last_heard.of, topics)):
            state.end_wait(client_id)
        elif running_ms > RETURN_MS:
            state.end_wait(client_id)
            outcomes.cut_off.setdefault(client_id, (topics, since))
            ledger.store_soon()
