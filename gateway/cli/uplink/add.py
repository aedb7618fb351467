"""``forebay uplink add`` and ``set``: write an ``[[uplink]]`` to the settings file."""

from collections.abc import Mapping
from typing import Annotated, Any, NamedTuple

import typer

from gateway.cli.common.command import with_options
from gateway.cli.common.editing import Editing, edit_command
from gateway.cli.common.key_options import Keys, files_in, key_options, without_empty
from gateway.cli.common.mqtt_options import password_of
from gateway.cli.common.options import PasswordFileOption, UsageError
from gateway.cli.common.terminal import shown
from gateway.cli.common.timestamp_options import NoTimestampOption, TimestampOptions
from gateway.cli.common.uploads import uploaded
from gateway.cli.common.value_options import ValueChanges, with_value_options
from gateway.common.base.uplink_config import IN, OUT
from gateway.common.settings.groups import timestamps
from gateway.common.settings.groups.replay import KEYS
from gateway.common.settings.groups.uplink import FIELDS, FULL_SPEED_NEEDS
from gateway.common.settings.groups.values import Given
from gateway.common.settings.uplink_presets import publish_prefix
from gateway.manage.editing.uplink_rules import with_both_ways, with_filters, with_live_first
from gateway.manage.operations import uplinks

SPARKPLUG = "sparkplug."  # the prefix of its keys in --set
_VALUES_HELP = "Send named, dated values as JSON, in place of the payloads."
_VALUES_OR_TIMESTAMP = "--values and --timestamp exclude each other: values have their times"

Filters = list[str] | None
SetsOption = Annotated[
    list[str] | None,
    typer.Option("--set", metavar="KEY=VALUE", help="Set any other key of an uplink; may be repeated."),
]
LiveFirstOption = Annotated[
    bool | None,
    typer.Option("--live-first/--no-live-first", help="After an outage, send new messages ahead of the queue."),
]


@edit_command()
@with_value_options(_VALUES_HELP)
@with_options(TimestampOptions)
@with_options(key_options(FIELDS))
def add(
    keys: Keys,
    stamp: TimestampOptions,
    cli: Editing,
    name: Annotated[str, typer.Argument(help="Name of the destination.")],
    addresses: Annotated[
        list[str],
        typer.Argument(metavar="ADDRESS", help="mqtt://, mqtts://, ws:// or wss:// URLs, in failover order."),
    ],
    out: Annotated[Filters, typer.Option(metavar="FILTER", help="Send these topics; may be repeated.")] = None,
    inward: Annotated[
        Filters, typer.Option("--in", metavar="FILTER", help="Receive these topics from the remote broker.")
    ] = None,
    both: Annotated[Filters, typer.Option(metavar="FILTER", help="Forward these topics in both directions.")] = None,
    sparkplug: Annotated[
        bool, typer.Option("--sparkplug", help="Forward Sparkplug edge nodes, with outage data as history.")
    ] = False,
    primary_host: Annotated[
        str, typer.Option(metavar="ID", help="With --sparkplug: send only while this host is online.")
    ] = "",
    local_prefix: Annotated[str, typer.Option(help="Topic prefix on the local broker, for all rules.")] = "",
    remote_prefix: Annotated[str, typer.Option(help="Topic prefix on the remote broker.")] = "",
    qos: Annotated[int, typer.Option(min=0, max=2, help="Maximum QoS.")] = 1,
    password_file: PasswordFileOption = None,
    sets: SetsOption = None,
    values: Given | None = None,
    live_first: LiveFirstOption = None,
) -> None:
    """Add another MQTT broker as a destination."""
    others = without_empty(keys) | stamp.settings() | _others(sets or [])
    if values:
        if "timestamp" in others:
            raise UsageError(_VALUES_OR_TIMESTAMP)
        others["values"] = values
    device = str(others.get("client_id", ""))
    required = publish_prefix(str(others.get("preset", "")), device) if device else ""
    rules: list[dict[str, object]] = []
    for direction, filters in (("out", out), ("in", inward), ("both", both)):
        for filter in filters or ():
            rule: dict[str, object] = {"direction": direction, "filter": filter, "qos": qos}
            given = {"local_prefix": local_prefix, "remote_prefix": remote_prefix}
            if direction == "out" and not remote_prefix and not filter.startswith(required):
                given["remote_prefix"] = required
            rules.append(rule | {key: value for key, value in given.items() if value})
    rules = with_live_first(rules, bool(live_first))
    row: dict[str, object] = {"name": name, "addresses": addresses, **others, "rules": rules}
    table = _sparkplug_table(sets or []) | ({"primary_host": primary_host} if primary_host else {})
    if table and not sparkplug:
        raise UsageError("--primary-host and --set sparkplug.KEY: expected --sparkplug too")
    if sparkplug:
        row = {key: value for key, value in row.items() if key != "rules" or rules} | {"sparkplug": table}
    elif not rules:
        raise UsageError("no rule: expected --out, --in or --both with a topic filter, or --sparkplug")
    if password := password_of(keys.get("user"), password_file):
        row["password"] = password.decode(errors="surrogateescape")
    with uploaded(cli.gateway, "uplink", files_in(keys)) as paths:
        added = cli.call(uplinks.add, row | paths)
    but = "but " if added.get("has_failed") else ""
    text = shown(f"{name}: added to {added['file']}, {but}{added['state']}")
    if added.get("is_paced") and (out or both) and not added.get("has_failed"):
        text += (
            "\nAfter an outage, it catches up at a pace that subscribers can follow. To change that, run "
            f"forebay uplink set {name} with --live-first or --catch-up full_speed. {FULL_SPEED_NEEDS}"
        )
    cli.say(text, **added)


@edit_command()
@with_value_options(_VALUES_HELP, changes=True)
@with_options(TimestampOptions)
@with_options(key_options(FIELDS, changes=True))
def set_uplink(
    keys: Keys,
    stamp: TimestampOptions,
    cli: Editing,
    name: str,
    addresses: Annotated[
        list[str] | None, typer.Option("--address", metavar="URL", help="Replace the addresses; may be repeated.")
    ] = None,
    out: Annotated[Filters, typer.Option(metavar="FILTER", help="Replace the topics to send.")] = None,
    inward: Annotated[Filters, typer.Option("--in", metavar="FILTER", help="Replace the topics to receive.")] = None,
    both: Annotated[Filters, typer.Option(metavar="FILTER", help="Replace the two-way topics.")] = None,
    sparkplug: Annotated[bool | None, typer.Option(help="Forward Sparkplug edge nodes.")] = None,
    primary_host: Annotated[
        str | None, typer.Option(metavar="ID", help="Send Sparkplug only while this host is online; '' = always.")
    ] = None,
    local_prefix: Annotated[str | None, typer.Option(help="Topic prefix on the local broker, for all rules.")] = None,
    remote_prefix: Annotated[str | None, typer.Option(help="Topic prefix on the remote broker, for all rules.")] = None,
    qos: Annotated[int | None, typer.Option(min=0, max=2, help="Maximum QoS, for all rules.")] = None,
    live_first: LiveFirstOption = None,
    password_file: PasswordFileOption = None,
    sets: SetsOption = None,
    discard: Annotated[bool, typer.Option("--discard", help="Allow a limit that deletes queued messages.")] = False,
    no_timestamp: NoTimestampOption = False,
    values: ValueChanges | None = None,
) -> None:
    """Change a broker's settings. Its queue stays."""
    keys |= _others(sets or [])
    keys |= _time_keys(cli, name, stamp, no_timestamp, values)
    if addresses:
        keys["addresses"] = addresses
    if password_file is not None or keys.get("user"):
        user = keys.get("user") or cli.call(uplinks.show, name).get("user")
        if password := password_of(user, password_file):
            keys |= {"password": password.decode(errors="surrogateescape"), "password_file": None}
    of_all_rules = without_empty({"local_prefix": local_prefix, "remote_prefix": remote_prefix, "qos": qos})
    if out or inward or both or of_all_rules or live_first is not None:
        change = _RuleChange(out=out, inward=inward, both=both, of_all_rules=of_all_rules, live_first=live_first)
        keys["rules"] = change.applied_to(cli.call(uplinks.show, name)) or None
    table = _sparkplug_table(sets or []) | without_empty({"primary_host": primary_host})
    keys |= _sparkplug_keys(cli, name, sparkplug, table)
    if not keys:
        raise UsageError("nothing to change: expected an option such as --catch-up, or --set KEY=VALUE")
    queue_qos0 = keys.pop("queue_qos0", None)  # the operation has an argument for it
    with uploaded(cli.gateway, "uplink", files_in(keys)) as paths:
        saved = cli.call(uplinks.set_, name, queue_qos0, keys | paths or None, discard)
    cli.say(shown(f"{name}: changed"), **saved)


def _time_keys(
    cli: Editing, name: str, stamp: TimestampOptions, no_timestamp: bool, values: ValueChanges | None
) -> dict[str, object]:
    """Return the changed keys of the timestamp and of the values. Turning values on turns the timestamp off."""
    keys: dict[str, object] = dict(stamp.changes(no_timestamp))
    adds_values = values is not None and bool(values.added)
    if adds_values and stamp.settings():
        raise UsageError(_VALUES_OR_TIMESTAMP)
    if adds_values or no_timestamp:
        keys |= dict.fromkeys(timestamps.KEYS)
    if values is not None:
        keys["values"] = values.applied_to(cli.call(uplinks.show, name).get("values")) or None
    return keys


class _RuleChange(NamedTuple):
    """What ``set`` changes in the rules. None leaves a part as it is, and the filter "" stands for no filter."""

    out: Filters
    inward: Filters
    both: Filters
    of_all_rules: Mapping[str, object]
    live_first: bool | None

    def applied_to(self, uplink: dict[str, Any]) -> list[dict[str, Any]]:
        rules: list[dict[str, Any]] = uplink.get("rules", [])
        if "local_prefix" in self.of_all_rules:  # the given filters come after it, as in a new uplink
            rules = [rule | {"local_prefix": ""} for rule in rules]
        wanted = {}
        if self.out:
            wanted[OUT] = [filter for filter in self.out if filter]
        if self.inward:
            wanted[IN] = [filter for filter in self.inward if filter]
        prefix = publish_prefix(uplink.get("preset", ""), uplink.get("client_id", ""))
        rules = with_filters(rules, wanted, prefix)
        if self.both:
            rules = with_both_ways(rules, [filter for filter in self.both if filter])
        rules = [{**rule, **self.of_all_rules} for rule in rules]
        if self.live_first is not None:
            rules = with_live_first(rules, self.live_first)
        return rules


def _sparkplug_keys(cli: Editing, name: str, is_wanted: bool | None, table: dict[str, object]) -> dict[str, object]:
    """Return the key ``sparkplug`` if it changes. ``table`` has the given keys of its table."""
    if is_wanted is False:
        if table:
            raise UsageError("--primary-host and --set sparkplug.KEY do not apply with --no-sparkplug")
        return {"sparkplug": None}
    if not is_wanted and not table:
        return {}
    stored = cli.call(uplinks.show, name).get("sparkplug")
    return {"sparkplug": stored | table if isinstance(stored, dict) else table}


def _sparkplug_table(sets: list[str]) -> dict[str, object]:
    found: dict[str, object] = {}
    for item in sets:
        name, equals, text = item.partition("=")
        if name.startswith(SPARKPLUG):
            key = name.removeprefix(SPARKPLUG)
            if not equals or key not in KEYS:
                raise UsageError(f"--set: {name}: expected {SPARKPLUG}KEY=VALUE with one of the keys {', '.join(KEYS)}")
            found[key] = KEYS[key].kind.from_text(text)
    return found


def _others(sets: list[str]) -> dict[str, object]:
    found: dict[str, object] = {}
    for item in sets:
        key, equals, text = item.partition("=")
        if key.startswith(SPARKPLUG):
            continue
        if not equals or key not in FIELDS or key in ("name", "addresses", "rules"):
            keys = ", ".join(key for key in FIELDS if key not in ("name", "addresses", "rules"))
            raise UsageError(f"--set: {key}: expected KEY=VALUE with one of the keys {keys}")
        found[key] = FIELDS[key].kind.from_text(text)
    return found
