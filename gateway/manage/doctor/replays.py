"""Check the Sparkplug replays: those of uplinks, and the one for a directly connected primary host.

A replay queues Sparkplug data while a host is away, and then sends it as historical values. A host announces itself
with a STATE message. With ``stand_in``, the gateway keeps the nodes publishing while the host is away.
"""

from collections.abc import Iterable, Iterator

from gateway.common.base.destinations import dead_queue_of
from gateway.common.problems import catalogue
from gateway.common.problems.findings import GATEWAY, HERE, NOTE, WARNING
from gateway.common.status.sparkplug import ReplayRow
from gateway.manage.doctor.finding import Finding, finding_of


def check(replays: Iterable[ReplayRow]) -> Iterator[Finding]:
    for row in replays:
        name = f"the broker {row['uplink']}" if row["uplink"] else f"primary host {row['primary_host']}"
        table = "uplink.sparkplug" if row["uplink"] else "primary_host"
        yield from _delivery(row, name, table)
        if row.get("unlimited"):
            key = "max_rate of that destination" if row["uplink"] else "primary_host.max_rate"
            yield Finding(
                "replay_unlimited",
                WARNING,
                f"{name} replays Sparkplug history at an unlimited rate",
                "nothing acknowledges QoS 0: a slower host or its broker drops messages, often unnoticed",
                f"remove {key}, or set it to what the host can take",
                GATEWAY,
                HERE,
            )
        if row["dead_letters"]:
            yield Finding(
                "replay_dead_letters",
                WARNING,
                f"{name}: {row['dead_letters']} Sparkplug messages were refused, and are kept",
                "they are unreadable or too large, or no birth defines their metrics for certain",
                f"the causes in forebay queue peek '{dead_queue_of(row['session'])}'; queue requeue then tries again, "
                "but may misname the values of a node whose aliases have changed",
                GATEWAY,
                HERE,
            )
        if not row["primary_host"]:
            yield Finding(
                "replay_no_host",
                WARNING,
                f"{name} forwards Sparkplug data whether or not a host is online",
                "a host with a clean session misses what is sent while it is away",
                f"{table}.primary_host",
                GATEWAY,
                HERE,
            )
        elif not row["stand_in"]:
            yield Finding(
                "replay_no_stand_in",
                NOTE,
                f"{name}: nodes that wait for {row['primary_host']} stop while it is away",
                "the gateway cannot store what they do not publish; their silence is recorded as a loss window",
                f"{table}.stand_in = true, unless those nodes store and forward themselves",
                GATEWAY,
                HERE,
            )


def _delivery(row: ReplayRow, name: str, table: str) -> Iterator[Finding]:
    waits = f"about {row['backlog']} messages wait on disk"
    if topic := row.get("renamed_topic"):
        found = catalogue.SPARKPLUG_TOPIC_RENAMED.found(row["uplink"] or "", host=row["primary_host"], topic=topic)
        yield Finding("replay_state_ignored", WARNING, found.text, waits, found.step, GATEWAY, HERE)
    elif row.get("ignored_state"):
        consequence = "all data stays queued until a valid STATE arrives" if row["host_in_doubt"] else waits
        again = f", or forebay uplink pause {row['uplink']} and resume to accept it" if row["uplink"] else ""
        yield Finding(
            "replay_state_ignored",
            WARNING,
            f"{name} {row['ignored_state']}",
            consequence,
            f"the host's clock, will or STATE payload; then restart the host{again}",
            GATEWAY,
            HERE,
        )
    elif row["state"] in ("disconnected", "waiting_for_host"):
        unreachable = row["uplink"] and row["state"] == "disconnected"
        why = row["error"] or "it is connecting" if unreachable else f"{row['primary_host']} has no online STATE"
        key = f"{table}.primary_host" if row["uplink"] else f"{table}.id"
        fix = "restore the link to that broker" if unreachable else f"start the host, or correct {key}"
        yield Finding("replay_waiting", WARNING, f"{name} gets no Sparkplug data: {why}", waits, fix, GATEWAY, HERE)
    elif row["error"] and not row["uplink"]:
        yield finding_of(catalogue.REPLAY_ERROR.found(row["primary_host"] or "", cause=row["error"]))
    elif row["error"]:
        yield Finding(
            "replay_error",
            WARNING,
            f"{name} does not get all Sparkplug data: {row['error']}",
            waits,
            "the permissions and connection limits of the receiver",
            GATEWAY,
            HERE,
        )
