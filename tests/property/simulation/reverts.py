"""Undo one fix in this process, then print the first seed that fails in the expected way.

    python -m tests.property.simulation.reverts NAME

It rewrites functions in memory, so it needs the interpreted tree.
"""

import inspect
import re
import sys
from collections.abc import Callable
from typing import NamedTuple

from gateway.broker.core.inbound.backpressure import _update_reading
from gateway.broker.core.inbound.sparkplug_ingest import ingest_will
from gateway.broker.core.log.quota_shares import admits_retained
from gateway.broker.core.log.retention import drop_oldest
from gateway.broker.core.log.scan import rows_by_segment
from gateway.broker.core.pressure.reclaim import finish_round
from gateway.broker.core.queue_edit import discard
from gateway.broker.core.startup import finish
from tests.property.simulation.run import Simulation


class Revert(NamedTuple):
    features: str  # that a seed needs to show the fault
    symptom: str  # a pattern for the failure
    function: Callable
    fixed: str
    faulty: str


REVERTS = {
    "read_error_deletes_messages": Revert(
        "failing_reads", "dropped: damaged", rows_by_segment, 'data.get(row_id, b"")', 'data.get(row_id) or b""'
    ),
    "repeated_will_corrupts_a_record": Revert(
        "wills sparkplug",
        "dropped: damaged|index out of range",
        ingest_will,
        "LIVE if classification == REPEATED else classification",
        "classification",
    ),
    "backpressure_pauses_acknowledgements": Revert(
        "quota", "stuck:", _update_reading, "paused.disconnect is None", "False"
    ),
    "purge_strands_shared_messages": Revert("purge shared", "stuck:", discard, " and delivery.group is None", ""),
    "retained_messages_have_no_limit": Revert(
        "quota retained", "quota:|stuck:", admits_retained, "old is not None and size <= old.size", "True"
    ),
    "sparse_session_pins_the_log": Revert(
        "quota", "stuck:|dropped: evicted", finish_round, "compaction.compact(core, found)", "pass"
    ),
    "retention_skips_inflight_qos_2": Revert(
        "retention crashes", "stuck:|negative:", drop_oldest, "not backlog.restored and ", ""
    ),
    "qos_2_id_is_never_released": Revert(
        "crashes failing_reads", "missing PUBRELs", finish, "restore_released(stored.session, stored.packet_id)", "pass"
    ),
}


def main(name: str) -> None:
    revert = REVERTS[name]
    function = revert.function
    source = inspect.getsource(function)
    assert source.count(revert.fixed) == 1, f"{function.__name__} has changed: update the revert {name}"
    compiled: dict[str, Callable] = {}
    exec(source.replace(revert.fixed, revert.faulty), function.__globals__, compiled)
    original, function.__code__ = function.__code__, compiled[function.__name__].__code__
    for seed in range(3000):
        simulation = Simulation(seed)
        try:
            if all(map(simulation.scenario.has, revert.features.split())):
                simulation.run()
        except Exception as error:
            if re.search(revert.symptom, str(error)):
                function.__code__ = original
                Simulation(seed).run()  # with the fix, the same seed must pass
                print(f"caught by seed {seed}: {error}")
                return
    sys.exit(f"no seed catches {name}")


if __name__ == "__main__":
    main(sys.argv[1])
