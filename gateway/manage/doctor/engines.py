"""Check the availability and durability of an external log engine."""

from collections.abc import Iterator

from gateway.common.problems.findings import AWAY_TOO_LONG, GATEWAY, HERE, NOTE, POWER_CUT, WARNING
from gateway.common.status.engine import EngineLog, EngineStatus, ExternalEngine
from gateway.manage.doctor.finding import Finding


def check(engine: EngineStatus) -> Iterator[Finding]:
    if "state" not in engine:
        return
    name, log = engine["name"], engine.get("log") or {}
    machine = f"the {name} servers"
    if engine["state"] in ("down", "refused", "stalled"):
        yield Finding(
            "engine_down",
            WARNING,
            f"the engine {name} is not accepting messages: {engine.get('error')}",
            f"{engine.get('waiting', 0)} messages are queued locally; applications receive no new messages on these "
            "topics",
            "application_log, and the servers that it names",
            GATEWAY,
            HERE,
            loses=(AWAY_TOO_LONG,),
            only_while="the local store has space",
        )
    yield from _delivery(engine, log, machine)
    if log.get("sync") == "not always":
        yield Finding(
            "engine_sync",
            WARNING,
            f"{name} acknowledges messages before they are on a disk",
            f"{log.get('replicas', 1)} servers have each message in memory: if all lose power, the newest messages "
            "are lost",
            "sync_interval: always",
            GATEWAY,
            machine,
            loses=(POWER_CUT,),
            only_while="one of its machines has power",
        )
    elif log.get("sync") == "unknown":
        yield Finding(
            "engine_sync_unknown",
            NOTE,
            f"whether {name} syncs each message to the disk is not known",
            "the servers report this at their monitoring addresses",
            "application_log.nats.monitors, and sync_interval: always",
            GATEWAY,
            HERE,
        )
    if log.get("replicas_behind"):
        yield Finding(
            "engine_replicas",
            WARNING,
            f"{name} servers are offline or lagging: {', '.join(log['replicas_behind'])}",
            "writes need enough current replicas: if more servers fail, no messages are accepted",
            "these servers",
            GATEWAY,
            machine,
        )
    if name == "kafka":
        yield from _kafka(log, machine)


def _delivery(engine: ExternalEngine, log: EngineLog, machine: str) -> Iterator[Finding]:
    name = engine["name"]
    for application in engine.get("applications", ()):
        if application.get("error") and engine["state"] != "down":
            yield Finding(
                "engine_application",
                WARNING,
                f"{application['client_id']} gets no messages from {name}: {application['error']}",
                "other applications are not affected",
                "the cause, on the servers",
                GATEWAY,
                machine,
            )
    if engine.get("dead_letters"):
        yield Finding(
            "engine_dead_letters",
            WARNING,
            f"{name} rejected {engine['dead_letters']} messages since the start",
            "they are kept as refused messages; the log names the cause",
            "the limit or permission that rejected them, then replay the queue",
            GATEWAY,
            machine,
        )
    for warning in log.get("warnings", ()):
        yield Finding(
            "engine_limits",
            WARNING,
            warning,
            "the gateway cannot change this itself",
            "that setting or permission",
            GATEWAY,
            machine,
        )
    if name == "nats" and log.get("fallen_off"):
        yield Finding(
            "engine_fallen_off",
            WARNING,
            f"at least {log['fallen_off']} messages were deleted unread",
            "another program purged the stream or gave it a retention limit",
            "the programs that manage the stream",
            GATEWAY,
            machine,
        )


def _kafka(log: EngineLog, machine: str) -> Iterator[Finding]:
    if log.get("replicas") == 1:
        yield Finding(
            "engine_one_replica",
            WARNING,
            "the application topics have only one replica",
            "Kafka acknowledges messages before they are on disk: if that server loses power, the newest are lost",
            "application_log.kafka.replication = 3, for new topics",
            GATEWAY,
            machine,
            loses=(POWER_CUT,),
            only_while="that machine has power",
        )
    elif log.get("min_insync_replicas") == 1:
        yield Finding(
            "engine_min_insync",
            WARNING,
            "an application topic has min.insync.replicas = 1",
            "while the other replicas lag, Kafka acknowledges messages that only one server has in memory",
            "min.insync.replicas = 2 on topics with three replicas",
            GATEWAY,
            machine,
            loses=(POWER_CUT,),
            only_while="the other replicas are in sync",
        )
    if log.get("fallen_off"):
        yield Finding(
            "engine_fallen_off",
            WARNING,
            f"{log['fallen_off']} messages were deleted unread by retention",
            "Kafka deletes the oldest by age and size, whether they were read or not",
            "application_log.max_age and max_bytes, or retention.ms and retention.bytes of existing topics",
            GATEWAY,
            machine,
            loses=(AWAY_TOO_LONG,),
            only_while="the application reads within the retention limits",
        )
