"""Copy a machine: all its options and tags, but not its identity, its series, its pause or its secrets."""

from typing import Any, Final, TypedDict

import tomlkit

from gateway.common.auth.tokens import ADMIN
from gateway.common.base.topics import overlap
from gateway.common.base.wording import first_few
from gateway.common.errors import UsageError
from gateway.common.installation.memory_need import missing_memory
from gateway.common.messages import message
from gateway.common.settings.groups.source import LINKS, SourceRule
from gateway.common.settings.groups.source_parts import Part, with_later_parts
from gateway.common.settings.groups.source_tags import SourceTag
from gateway.common.settings.plc.tag_table import write_table
from gateway.common.status.sources import ADDED, DEVICE, SourceSummary
from gateway.manage.editing.row_editor import INPUTS, SOURCES, Edit
from gateway.manage.gateway import Gateway
from gateway.manage.machines.claims import NAMED_MAX, Claim, key_of_tags, keys_of_parts
from gateway.manage.machines.device_moves import (
    Move,
    example_for,
    fitted,
    levels_of_new_device,
    move_to,
    moved_parts,
    passed_on,
    with_topics_of,
)
from gateway.manage.machines.machine_rows import says_nothing
from gateway.manage.machines.own_filters import free_levels, own_parts, record_of
from gateway.manage.machines.source_directory import find_source
from gateway.manage.machines.source_lookup import machines_on_login, read_overview, read_records, require_source
from gateway.manage.operation import operation

_OWN_SOURCE_KEYS: Final = (
    "label",
    *LINKS,
    "topic",
    "node",
    "series",
    "also",
    "paused_until",
    "stop_polling",
    "former_logins",
    "counts",
)
_OWN_INPUT_KEYS: Final = ("trust", "password", "counts")


class Copied(TypedDict):
    name: str
    original: str
    topic: str  # or GROUP/NODE


@operation("POST", "/sources/copy", ADMIN, edits=True)
def copy(
    gateway: Gateway,
    name: str,
    to: str,
    address: str = "",
    topic: str = "",
    node: str = "",
    label: str = "",
    password: str = "",
) -> Copied:
    """Add the machine `to`, with the options and tags of `name`.

    A PLC needs its `address`, and its `password` if it has one. Another machine needs its `topic` filter or its `node`.
    """
    everyone = read_overview(gateway)["sources"]
    source = require_source(everyone, name)
    other = find_source((one for one in everyone if one["kind"] in ADDED), to)
    is_its_login = other is not None and other["kind"] == DEVICE and not other["declaration"] and not source["input"]
    if other is not None and (other is source or not is_its_login):
        raise UsageError(message("name_taken", "{name}: source already exists", about="to", name=to))

    edit, original = Edit(gateway), SOURCES.find(gateway.settings, source["declaration"] or "")
    stored = edit.stored(SOURCES, original.name) if original else {}
    row = {key: value for key, value in stored.items() if key not in _OWN_SOURCE_KEYS} | {"name": to}
    if label:
        row["label"] = label
    if source["input"]:
        if not address or node:
            text = "{name} is a PLC, so its copy needs an address"
            raise UsageError(message("invalid_value", text, about="address", advice=" (--address)", name=name))
        topic = _add_input(gateway, edit, source["input"], {"name": to, "address": address}, topic, password)
        row |= {"topic": topic} if original and original.has_topics else {"input": to}
    else:
        typed = _subject(name, original, topic, node, has_plc_options=bool(address or password))
        row |= _keys_of_device(gateway, edit, source, other, typed, to)
        if original is None or not original.has_topics:
            row["silence"] = "never"
    if not says_nothing(row):
        row = {key: value for key, value in row.items() if value is not None}
        SOURCES.parsed(row)
        edit.add(SOURCES, row)
    edit.save()

    login = source["login"] or ""
    if source["kind"] == DEVICE and other is None and not machines_on_login(gateway, login):
        gateway.warn(f"a login is not copied: unless {to} shares the login {login}, add a device with the name {to}")
    if source["input"] and (problem := missing_memory(gateway.settings.input, gateway.settings.output)):
        gateway.warn(problem)
    return {"name": to, "original": source["name"], "topic": topic or node}


def _add_input(gateway: Gateway, edit: Edit, name: str, identity: dict[str, str], topic: str, password: str) -> str:
    """Return the topic of the new input."""
    original, to = INPUTS.named(gateway.settings, name), identity["name"]
    row = {key: value for key, value in edit.stored(INPUTS, name).items() if key not in _OWN_INPUT_KEYS} | identity
    row["address"] = original.address.completed(row["address"])
    for key in ("topic", "tag_topics"):
        if key in row:
            row[key] = _topic_of_copy(row[key], name, to)
    row |= {key: value for key, value in (("topic", topic), ("password", password)) if value}
    copied = INPUTS.parsed(row)
    edit.add(INPUTS, row | {"tags": tomlkit.string(write_table(copied.tags), multiline=True)})
    if original.password and not password:
        gateway.warn(f"a password is not copied: give {to} the password of its user {original.user}")
    if original.trust:
        gateway.warn(f"{to} has a certificate of its own: test it, and trust that certificate")
    return copied.topic


def _topic_of_copy(topic: str, name: str, to: str) -> str:
    """Put the new name in the place of the original's name, or else in that of the last level."""
    levels = topic.rstrip("/").split("/")
    if name not in levels:
        return "/".join([*levels[:-1], to])
    return "/".join(to if level == name else level for level in levels)


def _subject(name: str, original: SourceRule | None, topic: str, node: str, has_plc_options: bool) -> Part:
    if has_plc_options or bool(topic) == bool(node):
        text = "{name} is no PLC, so its copy needs either a topic filter ({option[topic]}) or a node ({option[node]})"
        raise UsageError(message("exclusive_options", text, name=name))
    if original is not None and original.has_topics and bool(node) != bool(original.node):
        raise UsageError(f"{name}: its copy needs {'a Sparkplug node' if original.node else 'a topic filter'} too")
    return SOURCES.parsed({"name": "new", "topic": topic, "node": node}).parts[0]


def _keys_of_device(
    gateway: Gateway, edit: Edit, source: SourceSummary, login: SourceSummary | None, typed: Part, to: str
) -> dict[str, Any]:
    """Return the topics and tags of the copy. ``login`` is the added device that it is, if there is one."""
    records = read_records(gateway)
    record = record_of(records, source)
    rule = record.rule if record else None
    parts = list(rule.parts) if rule and rule.has_topics else own_parts(records, source)
    if rule is not None and rule.has_table:
        tags = passed_on(rule.tags, parts)
    else:
        tags = Claim(records, record, source["name"], parts).inherit()
    present = [part for part in parts if not part.is_former and part.is_node == typed.is_node]
    given, typed = typed, fitted(typed, present)
    move = move_to(typed, present) if present and typed.head else None
    moved = moved_parts(present, typed, move) if move else {}
    new = {old: Part(own.filter) for old, own in moved.items() if own.filter != old.filter}
    if not any(overlap(own.filter, typed.filter) or own.head.startswith(f"{typed.head}/") for own in new.values()):
        new = {present[0]: typed} if present else {}
    claim = Claim(records, record_of(records, login) if login else None, to, [*dict.fromkeys(new.values())] or [typed])
    for part in claim.parts:
        if any(part.filter == own.filter for own in present):
            text, about = "{subject} belongs to the source {other}", "node" if part.is_node else "topic"
            raise UsageError(message("name_taken", text, about=about, subject=part.subject, other=source["name"]))
    claim.require_free(present)
    claim.release(edit)
    gateway.draft.examples += [
        example_for(old, moved[old]) for old in new if old in moved and moved[old].filter == new[old].filter
    ]
    levels = levels_of_new_device(given, move, rule.own_levels if rule else ()) if tags and move else []
    levels = free_levels(records, claim.parts, levels)
    if not typed.is_node:
        stored = {part.filter: part.stored_head for part in claim.parts}
        tags = with_topics_of(tags, {moved.get(old, old).stored_head: stored[own.filter] for old, own in new.items()})
        tags = _for_topics_of_copy(gateway, tags, with_later_parts(claim.parts, levels), move)
    gateway.draft.notes += claim.notes
    if not (rule and rule.has_table) and not any(part.series for part in claim.parts) and tags == claim.inherit():
        tags = []  # it stays in the group whose table the original has
    return keys_of_parts(claim.parts) | key_of_tags(tags) | {"own_levels": levels if tags and levels else None}


def _for_topics_of_copy(
    gateway: Gateway, tags: list[SourceTag], parts: tuple[Part, ...], move: Move | None
) -> list[SourceTag]:
    """Leave out the rows for topics that the copy lacks, such as those of the other plugs on a shared login."""

    def is_of_copy(topic: str) -> bool:
        return not topic or any(overlap(topic, own) for part in parts for own in (part.filter, part.stored_filter))

    kept: dict[tuple[str, str], SourceTag] = {}
    left_out: dict[str, None] = {}
    for tag in tags:
        topic = move.applied(tag.topic) if move and not is_of_copy(tag.topic) else tag.topic
        if is_of_copy(topic):
            kept.setdefault((tag.address, topic), tag._replace(topic=topic))
        else:
            left_out[tag.topic] = None
    if left_out:
        topics = first_few(list(left_out), NAMED_MAX)
        gateway.draft.notes.append(f"The tags that apply only to {topics} are not copied.")
    return list(kept.values())
