"""Check the availability and durability of an external log engine."""

from collections.abc import Iterator

from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found
from gateway.common.status.engine import EngineLog, EngineStatus, ExternalEngine


def check(engine: EngineStatus) -> Iterator[Found]:
    if "state" not in engine:
        return
    name, log = engine["name"], engine.get("log") or {}
    machine = f"the {name} servers"
    if engine["state"] in ("down", "refused", "stalled"):
        yield catalogue.ENGINE_DOWN.found(name, error=engine.get("error"), waiting=engine.get("waiting", 0))
    yield from _delivery(engine, log, machine)
    if log.get("sync") == "not always":
        yield catalogue.ENGINE_SYNC.found(name, replicas=log.get("replicas", 1)).at(machine)
    elif log.get("sync") == "unknown":
        yield catalogue.ENGINE_SYNC_UNKNOWN.found(name)
    if log.get("replicas_behind"):
        yield catalogue.ENGINE_REPLICAS.found(name, servers=", ".join(log["replicas_behind"])).at(machine)
    if name == "kafka":
        yield from _kafka(log, machine)


def _delivery(engine: ExternalEngine, log: EngineLog, machine: str) -> Iterator[Found]:
    name = engine["name"]
    for application in engine.get("applications", ()):
        if application.get("error") and engine["state"] != "down":
            found = catalogue.ENGINE_APPLICATION.found(
                name, client_id=application["client_id"], error=application["error"]
            )
            yield found.at(machine)
    if engine.get("dead_letters"):
        yield catalogue.ENGINE_DEAD_LETTERS.found(name, dead_letters=engine["dead_letters"]).at(machine)
    for warning in log.get("warnings", ()):
        yield catalogue.ENGINE_LIMITS.found(fault=warning).at(machine)
    if name == "nats" and log.get("fallen_off"):
        yield catalogue.ENGINE_PURGED.found(fallen_off=log["fallen_off"]).at(machine)


def _kafka(log: EngineLog, machine: str) -> Iterator[Found]:
    if log.get("replicas") == 1:
        yield catalogue.ENGINE_ONE_REPLICA.found().at(machine)
    elif log.get("min_insync_replicas") == 1:
        yield catalogue.ENGINE_MIN_INSYNC.found().at(machine)
    if log.get("fallen_off"):
        yield catalogue.ENGINE_FALLEN_OFF.found(fallen_off=log["fallen_off"]).at(machine)
