"""Undo one fix in this process, then print the first seed that fails in the expected way.

    python -m tests.property.uplinks.reverts NAME

It rewrites functions in memory, so it needs the interpreted tree.
"""

import inspect
import re
import sys
import textwrap
from collections.abc import Callable
from typing import NamedTuple

from gateway.broker.core.outbound.subscriber_acks import on_pubrec
from gateway.broker.features.uplink import handover, handshake, remote_session
from gateway.broker.features.uplink.state import RemoteSessions
from gateway.broker.services.uplink.health import Health
from tests.property.uplinks.run import in_memory
from tests.property.uplinks.scenario import Scenario


class Revert(NamedTuple):
    needs: Callable[[Scenario], bool]
    symptom: str  # a pattern for the failure
    function: Callable
    fixed: str
    faulty: str


REVERTS = {
    "pubrec_counts_as_delivery": Revert(
        lambda s: s.qos == 2 and s.out and s.brokers == 2 and s.has("cut"),
        "lost: .*out",
        on_pubrec,
        "if not session.policy.keeps_until_pubcomp:",
        "if True:",
    ),
    "the_address_identifies_the_session": Revert(
        lambda s: s.qos == 2 and s.out and s.topology == "balancer" and s.has("cut"),
        "lost: .*out",
        RemoteSessions.continues,
        " and not self.doubted and address not in self.ambiguous",
        "",
    ),
    "an_unanswered_connect_leaves_no_session": Revert(
        lambda s: s.qos == 2 and s.out and s.topology == "balancer" and s.has("cut") and s.has("silence"),
        "lost: .*out",
        remote_session.unanswered,
        "if address not in sessions.possibly_empty:",
        "if False:",
    ),
    "a_new_address_starts_clean": Revert(
        lambda s: s.into and s.topology == "two routes" and s.has("down"),
        "lost: .*in",
        handshake.dial,
        "login.clean)",
        'login.clean or session.user not in ("", login.remote))',
    ),
    "a_connack_counts_as_progress": Revert(
        lambda s: s.has("hang"), "no alarm", Health.connected, "self.answered = False", "self.stuck_ms = 0"
    ),
    "the_fallback_stays_subscribed": Revert(
        lambda s: s.into and s.topology == "two brokers" and s.has("down"),
        "left behind",
        handover.begin,
        "if successor.login.ends_filters:",
        "if False:",
    ),
}


def main(name: str) -> None:
    revert = REVERTS[name]
    function = revert.function
    source = textwrap.dedent(inspect.getsource(function))
    assert source.count(revert.fixed) == 1, f"{function.__name__} has changed: update the revert {name}"
    compiled: dict[str, Callable] = {}
    exec(source.replace(revert.fixed, revert.faulty), function.__globals__, compiled)
    original, function.__code__ = function.__code__, compiled[function.__name__].__code__
    for seed in range(2000):
        try:
            if revert.needs(Scenario(seed)):
                in_memory(seed)
        except AssertionError as error:
            if re.search(revert.symptom, str(error)):
                function.__code__ = original
                in_memory(seed)  # with the fix, the same seed must pass
                print(f"caught by seed {seed}: {str(error)[:100]}")
                return
    sys.exit(f"no seed catches {name}")


if __name__ == "__main__":
    main(sys.argv[1])
