"""Check the Sparkplug replays: those of uplinks, and the one for a directly connected primary host.

A replay queues Sparkplug data while a host is away, and then sends it as historical values. A host announces itself
with a STATE message. With ``stand_in``, the gateway keeps the nodes publishing while the host is away.
"""

from collections.abc import Iterable, Iterator

from gateway.common.base.destinations import dead_queue_of
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found
from gateway.common.status.sparkplug import ReplayRow


def check(replays: Iterable[ReplayRow]) -> Iterator[Found]:
    for row in replays:
        name = f"the broker {row['uplink']}" if row["uplink"] else f"primary host {row['primary_host']}"
        table = "uplink.sparkplug" if row["uplink"] else "primary_host"
        yield from _delivery(row, name, table)
        if row.get("unlimited"):
            key = "max_rate of that destination" if row["uplink"] else "primary_host.max_rate"
            yield catalogue.REPLAY_UNLIMITED.found(name, key=key)
        if row["dead_letters"]:
            yield catalogue.REPLAY_DEAD_LETTERS.found(
                name, dead_letters=row["dead_letters"], queue=dead_queue_of(row["session"])
            )
        if not row["primary_host"]:
            yield catalogue.REPLAY_NO_HOST.found(name, table=table)
        elif not row["stand_in"]:
            yield catalogue.REPLAY_NO_STAND_IN.found(name, primary_host=row["primary_host"], table=table)


def _delivery(row: ReplayRow, name: str, table: str) -> Iterator[Found]:
    waits = f"about {row['backlog']} messages wait on disk"
    if topic := row.get("renamed_topic"):
        uplink = row["uplink"] or ""
        yield catalogue.REPLAY_STATE_RENAMED.found(uplink, host=row["primary_host"], topic=topic, waits=waits)
    elif row.get("ignored_state"):
        consequence = "all data stays queued until a valid STATE arrives" if row["host_in_doubt"] else waits
        again = f", or forebay uplink pause {row['uplink']} and resume to accept it" if row["uplink"] else ""
        yield catalogue.REPLAY_STATE_IGNORED.found(
            name, ignored_state=row["ignored_state"], cause=consequence, again=again
        )
    elif row["state"] in ("disconnected", "waiting_for_host"):
        unreachable = row["uplink"] and row["state"] == "disconnected"
        why = row["error"] or "it is connecting" if unreachable else f"{row['primary_host']} has no online STATE"
        key = f"{table}.primary_host" if row["uplink"] else f"{table}.id"
        fix = "restore the link to that broker" if unreachable else f"start the host, or correct {key}"
        yield catalogue.REPLAY_WAITING.found(name, why=why, cause=waits, fix=fix)
    elif row["error"] and not row["uplink"]:
        yield catalogue.REPLAY_ERROR.found(row["primary_host"] or "", cause=row["error"])
    elif row["error"]:
        yield catalogue.UPLINK_REPLAY_ERROR.found(name, error=row["error"], cause=waits)
