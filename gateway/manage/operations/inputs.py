"""Inputs: the PLCs that the gateway reads."""

import base64
import contextlib
import hashlib
from collections.abc import Iterable, Mapping
from typing import Any, Final, NotRequired, TypedDict

import tomlkit

from gateway.broker.services.inputs.job import missing_library
from gateway.common.auth.tokens import ADMIN, READ_ONLY
from gateway.common.errors import NoBrokerError, RefusedError, UsageError
from gateway.common.installation.memory_need import missing_memory
from gateway.common.messages import message
from gateway.common.settings.groups.input import InputRow, Inputs
from gateway.common.settings.groups.source import SourceRule, name_for
from gateway.common.settings.machines import DeclaredMachine, DeclaredMachines, Pause
from gateway.common.settings.plc.tag_table import write_table
from gateway.common.settings.row_kinds import table_of
from gateway.common.status.inputs import InputStatus, Probe
from gateway.common.util.masking import MASK
from gateway.manage.editing.masked import complaint, with_input_password
from gateway.manage.editing.row_editor import INPUTS, SOURCES, ChangedRow, Edit
from gateway.manage.gateway import Gateway
from gateway.manage.machines import input_probe
from gateway.manage.machines.claims import key_of_counts
from gateway.manage.machines.machine_rows import checked_group, says_nothing
from gateway.manage.machines.source_lookup import look_up, read_titles, require_free_name
from gateway.manage.operation import operation
from gateway.manage.tag_import.advice import without_options
from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.tag_import import import_tags, list_tags
lazy from gateway.common.auth import opcua_identity  # cryptography takes several megabytes

BYTES_MAX: Final = 8 << 20  # of a request with tags


class Input(TypedDict):
    name: str
    title: NotRequired[str]  # its label, or the name that a rename has given it
    address: str
    topic: str
    tags: int
    status: InputStatus | None  # None while the broker is not running


class ShownInput(Input):
    settings: dict[str, Any]  # the keys of its [[input]] that differ from their defaults; the password is masked
    group: NotRequired[str]  # of its machine


class ChangedInput(ChangedRow):
    topic: str


class ImportRemark(TypedDict):
    kind: str  # note, unreadable or question
    line: int  # 0 for a column, a sheet or the whole file
    place: str
    cause: str


class ImportedTags(TypedDict):
    tags: str  # CSV text for the key `tags`; empty if there is an error
    remarks: list[ImportRemark]
    report: list[str]  # the remarks as text, with a line for each cause
    error: str | None
    poll_estimate: str  # what a poll of the tags will cost the PLC, if its protocol can tell


class Certificate(TypedDict):
    pem: str
    uri: str
    sha1: str
    sha256: str


@operation("GET", "/inputs", READ_ONLY)
def list_(gateway: Gateway) -> list[Input]:
    """List the inputs, with their states."""
    found: dict[str, InputStatus] = {}
    with contextlib.suppress(NoBrokerError):
        found = input_probe.states(gateway)
    titles: dict[str, str] = {}
    with contextlib.suppress(RefusedError):  # the store cannot be read
        titles = read_titles(gateway)
    return [
        {
            "name": row.name,
            "title": titles.get(row.user_name, row.name),
            "address": str(row.address),
            "topic": row.topic,
            "tags": len(row.tags),
            "status": found.get(row.name),
        }
        for row in gateway.settings.input
    ]


@operation("GET", "/inputs/show", READ_ONLY)
def show(gateway: Gateway, name: str) -> ShownInput:
    """Return an input's state and settings. Its `settings.tags` is CSV text."""
    row = _named(gateway, name)
    listed = next(listed for listed in list_.function(gateway) if listed["name"] == row.name)
    row = next(joined for joined in gateway.settings.machines.inputs() if joined.name == row.name)
    machine = gateway.settings.machines.of_input(row.name)
    return {**listed, "settings": table_of(Inputs().show_row(row)), "group": machine.source.group if machine else ""}


@operation("POST", "/inputs", ADMIN, upload_bytes_max=BYTES_MAX, edits=True)
def add(gateway: Gateway, input: dict[str, Any], group: str = "") -> ChangedInput:
    """Add an input, which has the keys of an `[[input]]` table, to a `group`. The PLC need not be reachable."""
    row = _usable(gateway, input)
    edit = Edit(gateway).add(INPUTS, _for_file(input, row))
    require_free_name(gateway, row.name, row.topic)
    _refuse_doubts(row, None)
    if group:
        sources = gateway.settings.source
        machine = DeclaredMachines(sources, [*gateway.settings.input, row], Pause(0, False)).of_input(row.name)
        _change_source(gateway, edit, row.name, machine, {"group": checked_group(group)})
    return _save(gateway, row, edit)


@operation("POST", "/inputs/set", ADMIN, upload_bytes_max=BYTES_MAX, edits=True)
def set_(gateway: Gateway, name: str, changes: dict[str, Any], group: str | None = None) -> ChangedInput:
    """Change keys of an input; null restores a default. The other keys stay, and so does a password given as `***`.

    `group` is that of its machine; the empty text removes it.
    """
    if changes.get("name", name) != name:
        raise UsageError(f"{name}: an input cannot be renamed here; rename it as a source")
    changes = {key: value for key, value in changes.items() if (key, value) != ("password", MASK)}
    edit, old = Edit(gateway), _named(gateway, name)
    row = _usable(gateway, edit.merged(INPUTS, old.name, changes))
    _refuse_doubts(row, old)
    if "counts" not in changes:
        changes |= _renamed_counts(old, row)
    machine = gateway.settings.machines.of_input(old.name)
    keys = _keys_in_step(machine.source, old, row, has_hours="working_hours" in changes) if machine else {}
    if group is not None:
        keys["group"] = checked_group(group)
    _change_source(gateway, edit, old.name, machine, keys)
    return _save(gateway, row, edit.change(INPUTS, old.name, _for_file(changes, row) | {"name": old.name}))


@operation("DELETE", "/inputs", ADMIN, edits=True)
def remove(gateway: Gateway, name: str) -> ChangedInput:
    """Stop reading a PLC. What the input has published stays queued."""
    row = _named(gateway, name)
    edit, machine = Edit(gateway).remove(INPUTS, row.name), gateway.settings.machines.of_input(row.name)
    if machine is not None and not machine.source.has_topics:  # it describes nothing but this input
        edit.remove(SOURCES, machine.source.name)
    return _save(gateway, row, edit)


def _keys_in_step(source: SourceRule, old: InputRow, new: InputRow, has_hours: bool) -> dict[str, str | None]:
    """The input's source follows it to a new topic, and gives up working hours that would override new ones."""
    keys: dict[str, str | None] = {}
    if new.topic != old.topic == source.topic:
        keys["topic"] = new.topic
    if has_hours and source.hours is not None:
        keys["working_hours"] = None
    return keys


def _change_source(
    gateway: Gateway, edit: Edit, input: str, machine: DeclaredMachine | None, keys: Mapping[str, str | None]
) -> None:
    """Set keys in the input's ``[[source]]``, which is added or removed as needed. None removes a key."""
    if machine is None:
        if given := {key: value for key, value in keys.items() if value is not None}:
            name = name_for(input, {rule.name for rule in gateway.settings.source})
            edit.add(SOURCES, {"name": name, "input": input, **given})
    elif keys and says_nothing(edit.merged(SOURCES, machine.source.name, keys)):
        edit.remove(SOURCES, machine.source.name)
    elif keys:
        edit.change(SOURCES, machine.source.name, keys)


@operation("POST", "/inputs/test", ADMIN, audited=False, slow=True, upload_bytes_max=BYTES_MAX)
def try_(gateway: Gateway, name: str = "", input: dict[str, Any] | None = None) -> Probe:
    """Read the current values, and publish nothing. `input` has changes to the input `name`, or all keys of a new one.

    A failure is in `error`. If the server's certificate is not trusted, `untrusted` has its fingerprint.
    """
    row = _draft(gateway, name, input or {})
    _refuse_doubts(row, _named(gateway, name) if name else None)
    return input_probe.ask(gateway, row, None, False)


@operation("POST", "/inputs/browse", ADMIN, audited=False, slow=True, upload_bytes_max=BYTES_MAX)
def browse(
    gateway: Gateway,
    name: str = "",
    input: dict[str, Any] | None = None,
    node: str = "",
    recursive: bool = False,
    match: list[str] | None = None,
) -> Probe:
    """List an OPC UA server's nodes below `node`: a node id, or a path below Objects. See also `/inputs/test`.

    In an Allen-Bradley controller, `node` is a program, a structure or an array.
    `match` searches all levels for names that contain a text, or that match a pattern such as `*.Position`.
    """
    return input_probe.ask(gateway, _draft(gateway, name, input or {}), node, recursive or bool(match), match or ())


@operation("POST", "/inputs/import", ADMIN, audited=False, slow=True, upload_bytes_max=BYTES_MAX)
def import_(
    gateway: Gateway,
    text: str = "",
    file_base64: str = "",
    input: dict[str, Any] | None = None,
    columns: str = "",
    table: str = "",
    types: str = "",
    sheet: str = "",
    udt: str = "",
    skip_unreadable: bool = False,
    match: list[str] | None = None,
    only_list: bool = False,
) -> ImportedTags:
    """Convert a vendor's tag file, given as `text` or `file_base64`, and list all that is left out. Nothing is saved.

    `input` has the input's keys `address`, `first_address`, `word_order`, `unit_id` and `tags`. `udt` is source text.
    The file may be packed with gzip. With `only_list`, the tags may be too many for an input.
    The other arguments are the options of `forebay input add`. A failure is in `error`.
    """
    if bool(text) == bool(file_base64):
        raise UsageError("expected either text or file_base64")
    try:
        file = text or base64.b64decode("".join(file_base64.split()), validate=True)
    except ValueError:
        raise UsageError("file_base64: expected Base64") from None
    answers = Answers(columns, table, types, sheet, udt, skip_unreadable, match=tuple(match or ()))
    imported = (list_tags if only_list else import_tags)(file, answers.with_keys(input or {}))
    return {
        "tags": write_table(imported.tags),
        "remarks": [
            {"kind": kind, "line": line, "place": place, "cause": cause}
            for kind, line, place, cause in imported.remarks
        ],
        "report": imported.report(),
        "error": imported.error or None,
        "poll_estimate": input_probe.poll_estimate(str((input or {}).get("address", "")), imported.tags),
    }


@operation("GET", "/inputs/certificate", READ_ONLY)
def certificate(gateway: Gateway) -> Certificate:
    """Return the certificate that OPC UA servers must trust."""
    try:
        own = opcua_identity.load(gateway.data_dir)
    except (OSError, ValueError) as error:
        raise RefusedError(f"{gateway.data_dir / opcua_identity.FILE}: cannot be used: {error}") from None
    der = own.der
    return {
        "pem": own.pem,
        "uri": own.uri,
        "sha1": hashlib.sha1(der).hexdigest(),
        "sha256": hashlib.sha256(der).hexdigest(),
    }


def change_tags(gateway: Gateway, edit: Edit, tags: Mapping[str, str]) -> None:
    """Check the tags of these inputs as ``set_`` does, and put them into an edit. Raises UsageError or RefusedError."""
    stored = {row.get("name"): row for row in edit.rows(INPUTS.table)}
    keys = {}
    for name, text in tags.items():
        row = _usable(gateway, (stored.get(name) or edit.stored(INPUTS, name)) | {"tags": text})
        try:
            _refuse_doubts(row, INPUTS.named(gateway.settings, name))
        except UsageError as error:
            raise UsageError(without_options(str(error))) from None
        keys[name] = _for_file({"tags": text}, row)
    edit.change_each(INPUTS, keys)


def _named(gateway: Gateway, name: str) -> InputRow:
    """Find an input, also by the name that it has been given as a source."""
    if not INPUTS.find(gateway.settings, name) and (source := look_up(gateway, name)):
        name = source["input"] or name
    return INPUTS.named(gateway.settings, name)


def _draft(gateway: Gateway, name: str, given: dict[str, Any]) -> InputRow:
    if not name:
        return _parsed(gateway, {"name": "test"} | given)
    row = _named(gateway, name)
    return _parsed(gateway, Edit(gateway).merged(INPUTS, row.name, given)) if given else row


def _parsed(gateway: Gateway, given: dict[str, Any]) -> InputRow:
    missing: list[str] = []
    if given.get("password") == MASK:
        own = INPUTS.find(gateway.settings, given.get("name", ""))
        given = with_input_password(given, own, missing)
    if missing:
        raise UsageError(complaint(missing))
    return INPUTS.parsed(given)


def _usable(gateway: Gateway, given: dict[str, Any]) -> InputRow:
    row = _parsed(gateway, given)
    if not row.tags:
        raise UsageError(
            message(
                "no_tags",
                "expected at least one tag",
                about="tags",
                lead="{name}: ",
                advice=" (--tag, --tags or --folder)",
                name=row.name,
            )
        )
    if problem := missing_library(row):
        raise RefusedError(problem)
    return row


def _refuse_doubts(row: InputRow, before: InputRow | None) -> None:
    """Refuse tags that can be read in two ways, unless the input already had them."""
    doubts = list(_doubts(row))
    known = set(_doubts(before)) if doubts and before is not None else set()
    if new := [doubt for doubt in doubts if doubt not in known]:
        raise UsageError("; ".join(new))


def _doubts(row: InputRow) -> Iterable[str]:
    doubts = row.address.protocol.doubts
    return doubts(row.tags, row.tag_defaults) if doubts else ()


def _renamed_counts(old: InputRow, new: InputRow) -> dict[str, Any]:
    """The counts of former meters stay with a tag that has the same address under a new name."""
    old_names, new_names = ({tag.name for tag in row.tags} for row in (old, new))
    added = {tag.address: tag.name for tag in new.tags if tag.name not in old_names}
    renamed = {tag.name: added[tag.address] for tag in old.tags if tag.name not in new_names and tag.address in added}
    counts = [count._replace(field=renamed.get(count.field, count.field)) for count in old.counts]
    return {} if tuple(counts) == old.counts else key_of_counts(counts)


def _for_file(given: dict[str, Any], row: InputRow) -> dict[str, Any]:
    """Write the tags in their plain form, one on each line."""
    if "tags" not in given:
        return given
    return given | {"tags": tomlkit.string(write_table(row.tags), multiline=True)}


def _save(gateway: Gateway, row: InputRow, edit: Edit) -> ChangedInput:
    changed = edit.save_row(row.name)
    if problem := missing_memory(gateway.settings.input, gateway.settings.output):
        gateway.warn(problem)
    return {**changed, "topic": row.topic}
