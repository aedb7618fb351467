"""Assign tests to ``make test`` or ``make test-slow``. Patterns match test ids below tests/; ``*`` is the wildcard.

A test can also be marked ``pytest.mark.slow`` or ``pytest.mark.both_builds`` in its own file.
"""

import re
from typing import Final

SLOW: Final = (
    "browser/*",
    "compat/*",
    "conformance/*[tcp*",  # the same cases run in memory in the fast tier
    "crash/*",
    "drill/outage/test_drill.py*",
    "drill/plant/test_campaign.py*",
    "fuzz/*",
    "property/test_sessions.py*",
    "system/*",
    "unit/gateway/services/engine/nats/test_engine.py*",
    "unit/gateway/services/engine/nats/test_consumer.py*",
    "unit/gateway/client/test_client_brokers.py*",
    "unit/tools/test_bench.py*",
)
# Exceptions to SLOW: they keep real sockets, crashes and clients in the fast tier.
SMOKE: Final = (
    "compat/test_interface.py*",
    "compat/test_rollback.py::test_updater_of_the_released_version_accepts_a_bundle_of_this_version*",
    "compat/test_upgrade.py::test_data_directory_of_a_killed_release_opens_without_loss[0.3.0]",
    "conformance/test_delivery.py*",
    "conformance/test_parsing.py*",
    "crash/test_power.py::test_acknowledged_messages_survive_power_cuts",
    "system/storage/test_kill.py::test_real_clients_lose_no_message_when_the_broker_is_killed[device]",
    "property/test_sessions.py::test_messages_are_freed_without_the_garbage_collector*",  # needs the interpreter
    "system/install/test_readme.py*",
)
# Tests of the modules that mypyc compiles. Those in the fast tier run a second time, compiled.
BOTH_BUILDS: Final = (
    "conformance/*",
    "property/test_codec.py*",
    "property/test_delayed.py*",
    "property/test_hold.py*",
    "property/test_retained.py*",
    "property/test_sessions.py*",
    "property/sparkplug/test_sparkplug*",
    "property/test_topics.py*",
    "unit/gateway/core/*",
    "unit/gateway/mqtt/*",
    "unit/gateway/net/test_connection.py*",
    "unit/sparkplug/test_scan.py*",
)


def _any_of(patterns: tuple[str, ...]) -> re.Pattern[str]:
    return re.compile("|".join(re.escape(f"tests/{pattern}").replace(r"\*", ".*") for pattern in patterns))


_SLOW, _SMOKE, _BOTH_BUILDS = map(_any_of, (SLOW, SMOKE, BOTH_BUILDS))


def markers(test_id: str) -> list[str]:
    found = []
    if _SLOW.fullmatch(test_id) and not _SMOKE.fullmatch(test_id):
        found.append("slow")
    if _BOTH_BUILDS.fullmatch(test_id) and "[tcp" not in test_id:
        found.append("both_builds")
    return found
