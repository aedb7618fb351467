"""Check the Sparkplug replays: those of uplinks, and the one for a directly connected primary host."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from gateway.doctor.finding import GATEWAY, NOTE, WARNING, Finding

HERE: Final = "this gateway"


def check(replays: Iterable[Mapping[str, Any]]) -> Iterator[Finding]:
    for row in replays:
        name = f"uplink {row['uplink']}" if row["uplink"] else f"primary host {row['primary_host']}"
        table = "uplink.sparkplug" if row["uplink"] else "primary_host"
        yield from _delivery(row, name, table)
        if row["dead_letters"]:
            yield Finding(
                "replay_dead_letters", WARNING, f"{name}: {row['dead_letters']} Sparkplug messages were dead-lettered",
                "they are unreadable or too large, or no birth defines their metrics",
                f"the nodes that sent them: forebay queue peek '$dead/{row['session']}'", GATEWAY, HERE,
            )  # fmt: skip
        if not row["primary_host"]:
            yield Finding(
                "replay_no_host", WARNING, f"{name} forwards Sparkplug data whether or not a host is online",
                "a host with a clean session misses what is sent while it is away",
                f"{table}.primary_host", GATEWAY, HERE,
            )  # fmt: skip
        elif not row["stand_in"]:
            yield Finding(
                "replay_no_stand_in", NOTE, f"{name}: nodes that wait for {row['primary_host']} stop while it is away",
                "the gateway cannot store what they do not publish; their silence is recorded as a loss window",
                f"{table}.stand_in = true, unless those nodes store and forward themselves", GATEWAY, HERE,
            )  # fmt: skip


def _delivery(row: Mapping[str, Any], name: str, table: str) -> Iterator[Finding]:
    waits = f"about {row['backlog']} messages wait on disk"
    if row["state"] in ("disconnected", "waiting_for_host"):
        unreachable = row["uplink"] and row["state"] == "disconnected"
        why = row["error"] or "it is connecting" if unreachable else f"{row['primary_host']} has no online STATE"
        key = f"{table}.primary_host" if row["uplink"] else f"{table}.id"
        fix = "restore the link to that broker" if unreachable else f"start the host, or correct {key}"
        yield Finding("replay_waiting", WARNING, f"{name} gets no Sparkplug data: {why}", waits, fix, GATEWAY, HERE)
    elif row["error"]:
        yield Finding(
            "replay_error", WARNING, f"{name} does not get all Sparkplug data: {row['error']}", waits,
            "the permissions and connection limits of the receiver", GATEWAY, HERE,
        )  # fmt: skip
