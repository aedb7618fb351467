"""Say what a Sparkplug node loses if its link fails, in the words that every page and command shows.

A probe's figures come first. Without them, the words say that a loss is possible, or what the keep alive suggests.
"""

from gateway.broker.services.nodes.facts import NodeFacts
from gateway.common.status.sparkplug import Measured
from gateway.manage.commission.profiles import Profile

_OVERFLOW = "data that overflows the device's buffer"


def of_device(survives_reboot: bool, facts: NodeFacts | None, measured: Measured | None) -> str:
    """Describe the loss of a node that keeps its data until the gateway has acknowledged it."""
    reboot = "" if survives_reboot else ", plus the whole buffer if the device reboots during an outage"
    if measured is not None and measured["dead_link_lost"]:
        return f"{_until_noticed(facts, measured)}, plus {_OVERFLOW}{reboot}"
    return f"{_OVERFLOW}{reboot}"


def of_native(profile: Profile | None, facts: NodeFacts | None, measured: Measured | None) -> str:
    """Describe the loss of a node with its own store-and-forward."""
    lost = _OVERFLOW
    store = profile.native.store if profile is not None else None
    if store != "disk":
        part = "the whole buffer" if store == "ram" else "anything buffered in RAM"
        lost += f", plus {part} if the device reboots during an outage"
    covers_dead_link = profile is not None and profile.native.covers_keep_alive
    if measured is not None and (measured["unnoticed_s"] or measured["dead_link_lost"] is not None):
        covers_dead_link = measured["dead_link_lost"] == 0
    return lost if covers_dead_link else f"{_until_noticed(facts, measured)}, plus {lost}"


def of_unbuffered(facts: NodeFacts | None, measured: Measured | None) -> str:
    """Describe the loss of a node that was not seen to keep its data."""
    if measured is None or not measured["lost"]:
        offline = "all data produced offline"
    else:
        amount = "all data" if measured["lost"] == measured["made"] else "data"
        test = f"{measured['lost']} of {measured['made']} values in a test of {measured['outage_s']} s"
        offline = f"{amount} produced offline ({test})"
    if facts is not None and facts.data_qos() and facts.resends and not (measured and measured["dead_link_lost"]):
        return offline  # it repeats what it has sent into a dead link
    return f"{offline}, plus {_until_noticed(facts, measured)}"


def _until_noticed(facts: NodeFacts | None, measured: Measured | None) -> str:
    lost = "data sent before a link failure is detected"
    if measured is not None and measured["unnoticed_s"]:
        return f"{lost} (it had not noticed a dead link after {measured['unnoticed_s']} s)"
    if measured is not None and measured["dead_link_s"] is not None:
        return f"{lost} ({measured['dead_link_s']} s in the test)"
    if facts is not None and facts.keep_alive_s:
        return f"{lost} (about {facts.keep_alive_s * 1.5:g} s if it watches its keep alive)"
    return lost
