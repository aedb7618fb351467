"""The state and figures of a Sparkplug replay."""

from typing import Final

from gateway.common.base.destinations import describe, replay_id
from gateway.common.status.sparkplug import ReplayRow
from gateway.common.util.units import count, span
from gateway.web.render import Values

LEVELS: Final = {"live": "good", "replaying": "good"}


def title(row: ReplayRow) -> str:
    return describe(replay_id(row["uplink"] or ""), row["primary_host"] or "").label


def card(row: ReplayRow) -> Values:
    facts = [
        ("primary host", (row["primary_host"] or "none") + (", with a stand-in" if row["stand_in"] else "")),
        ("nodes", f"{count(row['nodes_live'])} live of {count(row['nodes_alive'])} online"),
        ("queue", f"about {count(row['backlog'])}" if row["backlog"] else "none"),
    ]
    if row["history_age_s"]:
        facts.append(("replaying", f"data of {span(row['history_age_s'] * 1000)} ago"))
    if left_s := row.get("seconds_left"):
        facts.append(("time left", span(left_s * 1000)))
    facts += [
        ("sent", f"{count(row['sent_live'])} live, {count(row['sent_history'])} historical"),
        ("refused", count(row["dead_letters"])),
        ("dropped", f"{count(row['dropped'])} messages, {count(row['commands_dropped'])} commands"),
    ]
    if row["unrepeated"]:
        facts.append(("possibly missed", f"up to {count(row['unrepeated'])} messages, after repeated rebirth requests"))
    error = row["error"] or row.get("ignored_state") or ""
    return {
        "state": row["state"].replace("_", " "),
        "level": "warn" if error else LEVELS.get(row["state"], "warn"),
        "error": error,
        "facts": facts,
    }
