"""The forms for PLCs, with the test of a connection and the browser of tags."""

import csv
import dataclasses
import json
import re
import urllib.parse
from typing import Final

from gateway.broker.services.inputs.job import missing_among
from gateway.common.settings.groups.input import FIELDS
from gateway.common.settings.plc.protocols import ANY_PROTOCOL, FOR_BROWSING, OPCUA, PROTOCOLS
from gateway.common.settings.plc.tag_choice import Choice
from gateway.common.settings.plc.tag_table import Tag, TagError, checked, read_table, write_table
from gateway.common.status.inputs import Node, Probe
from gateway.manage.machines.input_probe import poll_estimate
from gateway.manage.operations import inputs
from gateway.manage.operations.inputs import ChangedInput, ImportedTags
from gateway.manage.tag_editing.plc_table import merged_tags
from gateway.manage.tag_import.answers import KEYS_USED
from gateway.web.forms import fields
from gateway.web.forms.fields import BLOCK, CHOICE, FILE, HIDDEN, LINES, SWITCH, TABLE, Field, FieldError, folded
from gateway.web.forms.form import Cell, Content, Form, Job, Link, Note, Printed, Table, link, uploads
from gateway.web.forms.key_fields import defaults_as_none, file_keys, key_fields, stored_secrets
from gateway.web.forms.payloads import SHOWN_CHARS_MAX
from gateway.web.render import Values

_TAGS: Final = Field(
    "tags",
    "Tags",
    TABLE,
    "CSV that begins with the line name,address,type,scale,unit, such as: Oven,40001,int16,0.1,°C. "
    f"A vendor's export or register map works too. For {FOR_BROWSING}, you can browse the PLC instead.",
    required=True,
)
_TAG_FILE: Final = Field(
    "tag_file",
    "Tags from a file",
    FILE,
    "CSV, xlsx, or a vendor's export or register map. Its tags are merged with the present ones.",
)
# The table edits a saved PLC's tags. The hidden field collects the browsed ones, and a program may post all tags in it.
_SAVED_TAGS: Final = (
    Field("tags", "Tags", HIDDEN),
    _TAG_FILE,
    Field("replace_tags", "Replace all tags with the file's", SWITCH, is_saved=False),
)
_MATCH: Final = Field(
    "match",
    "Choose tags",
    LINES,
    "To take only some tags of the PLC or of a file: a text, or a pattern such as *.Position, on each line.",
    is_saved=False,
)
_HAS_BROWSED: Final = Field("has_browsed", "Tags were added from the PLC", HIDDEN, is_saved=False)
_OWN_HEADER: Final = "name,address"
_ROWS_LISTED: Final = 2000
_LAYOUT_TITLE: Final = "Layout of a vendor's file"
_LAYOUT: Final = folded(
    _LAYOUT_TITLE,
    Field("columns", "Columns", hint="What its headings mean, such as address=Reg,divisor=Gain."),
    Field(
        "table",
        "Table",
        hint="Where its addresses lie: holding, input, coil, discrete, first-digit, or a block such as DB5.",
    ),
    Field("types", "Types", hint="What its types mean, such as INT=int32,Temp=int16*0.1,default=uint16."),
    Field("sheet", "Sheet", hint="The workbook's sheet with the tags."),
    Field("udt", "User types", BLOCK, "The user types that it lacks, as S7 sources or as L5X."),
    Field("skip_unreadable", "Skip what cannot be read", SWITCH, "The skipped lines and columns are listed."),
)
_PROTOCOL: Final = Field(
    "protocol",
    "Protocol",
    CHOICE,
    preset=OPCUA,
    is_saved=False,
    options=tuple((scheme, protocol.title) for scheme, protocol in PROTOCOLS.items()),
)
_BROWSING_SCHEMES: Final = "|".join(scheme for scheme, protocol in PROTOCOLS.items() if protocol.can_browse)
_ADDRESS_HINT: Final = "Such as 10.0.0.5 or plc.local:4840; for a serial port, /dev/ttyUSB0."
_KEY_FIELDS: Final = key_fields(
    FIELDS,
    "address",
    _TAGS,
    _MATCH,
    _HAS_BROWSED,
    "interval",
    "deadband",
    "security",
    "trust",
    "user",
    "password",
    "plain_password",
    "unit_id",
    *_LAYOUT,
)


def _for_its_protocols(field: Field) -> Field:
    """Show a field only for the protocols that have its key, and all of those in one fold."""
    group = FIELDS[field.name].only_for if field.name in FIELDS else ""
    if not group:
        return dataclasses.replace(field, hint=_ADDRESS_HINT) if field.name == "address" else field
    schemes = "|".join(scheme for scheme, protocol in PROTOCOLS.items() if group in protocol.key_groups)
    return dataclasses.replace(field, when=f"protocol={schemes}", section="Options of the protocol")


_FIELDS: Final = tuple(map(_for_its_protocols, _KEY_FIELDS))
_EDIT_FIELDS: Final = tuple(own for field in _FIELDS for own in (_SAVED_TAGS if field is _TAGS else [field]))


def _complete_address(job: Job) -> None:
    """Put the chosen protocol before an address that has none."""
    address = job.given["address"]
    if address and "://" not in address:
        job.given["address"] = job.changed["address"] = f"{job.given['protocol']}://{address}"


def _step(text: str, subject: str = "", /, **step: str) -> Link:
    """A button. ``node`` is the folder to list, ``path`` its name, and ``add`` or ``trust`` what to fill in first."""
    return Link(text, urllib.parse.urlencode(step), subject, is_step=True)


async def _import(job: Job) -> None:
    """Convert new tags to our own layout, and report what is left out."""
    _complete_address(job)
    field, is_new = _field_with_tags(job), "name" in job.given
    if not job.given[field] or not (is_new or field in job.changed):
        return
    if str(job.given["address"]).partition("://")[0].lower() not in PROTOCOLS:
        return  # the operation refuses the address first
    imported = await _converted(job)
    text, estimate = imported["tags"], imported["poll_estimate"]
    if field == _TAG_FILE.name and not job.given["replace_tags"]:
        try:
            tags = checked(merged_tags(read_table(job.given["tags"] or ""), read_table(text)))
            text, estimate = write_table(tags), poll_estimate(job.given["address"], tags)
        except TagError as error:
            raise FieldError(field, str(error)) from None
    job.given["tags"] = job.changed["tags"] = text
    job.remarks += filter(None, [estimate])


def _field_with_tags(job: Job) -> str:
    return _TAG_FILE.name if job.given.get(_TAG_FILE.name) else _TAGS.name


def _are_chosen_already(job: Job, field: str) -> bool:
    """Tell whether the form's patterns are meant for the PLC, so that they must not narrow the tags in this field."""
    if field == _TAG_FILE.name or not job.given[field].startswith(_OWN_HEADER):
        return False
    is_browsing = "node" in urllib.parse.parse_qs(job.step, keep_blank_values=True)
    return is_browsing or bool(job.given[_HAS_BROWSED.name])


async def _converted(job: Job, only_list: bool = False) -> ImportedTags:
    source = _field_with_tags(job)
    text = job.given[source]
    file = fields.file_arguments(text)
    keys = fields.filled(job.given, *(key for key in KEYS_USED if key != source))
    options = fields.filled(job.given, *(field.name for field in _LAYOUT))
    if not _are_chosen_already(job, source):
        options["match"] = job.given["match"]
    imported: ImportedTags = await job.run(inputs.import_, input=keys, only_list=only_list, **file, **options)
    job.remarks += map(_with_labels, imported["report"])
    if imported["error"]:
        where = f'. See the fields under "{_LAYOUT_TITLE}"' if imported["report"] else ""
        raise FieldError(source, _with_labels(imported["error"]) + where)
    return imported


async def _list_file(job: Job) -> Content:
    """Show which tags of the file are chosen. It needs no PLC."""
    field = _TAG_FILE.name if _TAG_FILE.name in job.given else _TAGS.name
    if not job.given[field]:
        raise FieldError(field, "load a file first")
    _complete_address(job)
    imported = await _converted(job, only_list=True)
    rows = [(tag["name"], tag["address"], tag.get("type", "")) for tag in csv.DictReader(imported["tags"].splitlines())]
    notes = [Note(imported["poll_estimate"] or f"Tags: {len(rows):,}."), *_note_of_unlisted(len(rows))]
    return Content(notes, [Table("Tags of the file", ("Name", "Address", "Type"), rows[:_ROWS_LISTED])])


def _note_of_unlisted(rows: int) -> list[Note]:
    text = f'The first {_ROWS_LISTED:,} of {rows:,} are shown. Find the others with "{_MATCH.label}".'
    return [Note(text)] if rows > _ROWS_LISTED else []


def _with_labels(text: str) -> str:
    """Name the form's fields in place of the command's options."""
    labels = {"--" + field.name.replace("_", "-"): f'"{field.label}"' for field in _FIELDS}
    return re.sub("--[a-z-]+", lambda option: labels.get(option[0], option[0]), text)


def _keys(values: Values) -> Values:
    """Return the keys of the input among a form's values."""
    return {name: value for name, value in defaults_as_none(FIELDS, values).items() if name in FIELDS}


def _table(job: Job) -> Values:
    return {key: value for key, value in _keys(job.given).items() if value is not None}


def _changes(job: Job) -> Values:
    return _keys(job.changed) | ({"password": None} if job.changed.get("user", "") is None else {})


async def _files(job: Job) -> Content:
    links = [link("Certificate for OPC UA servers", "/inputs/certificate")]
    missing = missing_among(library for protocol in PROTOCOLS.values() for library in protocol.libraries)
    notes = [Note(f"Some PLCs cannot be read yet. {missing}", bad=True)] if missing else []
    return Content(notes, links=links, options=await uploads(job, file_keys(FIELDS)))


async def _input(job: Job) -> Content:
    settings = (await job.run(inputs.show, name=job.name))["settings"]
    table = link("Edit the tags", "/sources/tags", name=job.name)
    return dataclasses.replace(
        await _files(job),
        notes=[Note("Its tags have a table of their own.", link=table), *stored_secrets(settings)],
        values=settings | {"password": None, "protocol": settings["address"].partition("://")[0]},
    )


async def _ask(job: Job) -> Content:
    """Read the values, or list a folder, with the settings in the form."""
    step = dict(urllib.parse.parse_qsl(job.step, keep_blank_values=True))
    filled: Values = {"trust": step.pop("trust")} if "trust" in step else {}
    if "list" in step:
        return await _list_file(job)
    if not job.given["address"]:
        raise FieldError("address", "fill this in first")
    await _import(job)
    is_new = "name" in job.given
    draft: Values = {"input": _table(job) | filled} if is_new else {"name": job.name, "input": _changes(job) | filled}
    if "node" in step:
        content = await _browse(job, step, draft)
    else:
        probe: Probe = await job.run(inputs.try_, **draft)
        content = _failed(probe, step) if probe["error"] else _values(probe)
    return dataclasses.replace(content, values=filled | content.values)


async def _browse(job: Job, step: dict[str, str], draft: Values) -> Content:
    """List the step's folder, and add the tags that the step names. ``draft`` has the arguments that name the PLC."""
    node, path, match = step["node"], step.get("path", ""), job.given["match"]
    folder: Probe = await job.run(inputs.browse, node=node, match=match, **draft)
    if folder["error"]:
        return _failed(folder, step)
    children = folder["nodes"]
    notes: list[Note] = []
    filled: Values = {}
    if "add" in step:
        found = folder
        if not step["add"] and not match:  # "Add all below" includes the subfolders
            found = await job.run(inputs.browse, node=node, recursive=True, **draft)
        notes, filled = _add_tags(job, found, step["add"], path)
    elif match and not children:
        notes.append(Note(f"In the PLC, {Choice(match).nothing_chosen()}.", bad=True))
    if unused := Choice(match or ()).unused_note([child["name"] for child in children]):
        notes.append(Note(f"In the PLC, {unused}.", bad=True))
    notes += _note_of_unlisted(len(children))

    links = [_step("Add all below", node=node, path=path, add="")]
    if node:
        links.append(_step("Back to the top", node=""))
    rows = [_node_row(child, node, path) for child in children[:_ROWS_LISTED]]
    table = Table(path or "Top level", ("Name", "Address", "Actions"), rows)
    return Content(notes, [table], links=links, values=filled)


def _add_tags(job: Job, found: Probe, address: str, path: str) -> tuple[list[Note], Values]:
    """Add the variable with this address, or all variables if it is "". Return the notes, and the form's new values."""
    variables = [child for child in found.get("nodes", []) if child["is_variable"]]
    if address:
        variables = [child for child in variables if child["address"] == address]
    tags = _with_tags(job.given["tags"], variables, path)
    filled: Values = {
        _TAGS.name: write_table(tags).strip(),
        _TAG_FILE.name: "",  # a file's tags are among them now
        _HAS_BROWSED.name: "yes",
    }
    notes = [Note(found["error"], bad=True) if found["error"] else Note(f"Tags in the form: {len(tags)}.")]
    if estimate := poll_estimate(job.given["address"], tags):
        notes.append(Note(estimate))
    return notes, filled


def _failed(probe: Probe, step: dict[str, str]) -> Content:
    if "untrusted" not in probe:
        return Content([Note(probe.get("form_error") or probe["error"] or "", bad=True)])
    text = (
        f"The server's certificate has the SHA-256 fingerprint {probe['untrusted']}. Compare it with that on the PLC."
    )
    return Content([Note(text)], links=[_step("Trust this certificate", trust=probe["untrusted"], **step)])


def _values(probe: Probe) -> Content:
    values = sorted(probe.get("values", []), key=lambda reading: not reading["error"])
    failed = sum(bool(reading["error"]) for reading in values)
    rows = []
    for tag in values:
        value = tag["error"] or json.dumps(tag["value"], ensure_ascii=False)[:SHOWN_CHARS_MAX]
        rows.append((tag["name"], value, tag["unit"], tag["read_as"] or tag["address"]))
    note = Note(f"The PLC answers. Tags read: {len(values) - failed} of {len(values)}.", bad=bool(failed))
    return Content([note], [Table("Values", ("Name", "Value", "Unit", "Read from"), rows)] if rows else [])


def _node_row(child: Node, folder: str, path: str) -> list[Cell]:
    name, address = child["name"], child["address"]
    if child["is_variable"]:
        return [name, address, (_step("Add", name, node=folder, path=path, add=address),)]
    below = name if name == address else f"{path}/{name}".lstrip("/")
    return [name, address, (_step("Open", name, node=address, path=below),)]


def _with_tags(text: str | None, nodes: list[Node], path: str) -> list[Tag]:
    """Add the nodes that are no tags yet. A name that is in use gets its folder's path."""
    try:
        tags = read_table(text) if text else []
        names, addresses = {tag.name for tag in tags}, {tag.address for tag in tags}
        for node in nodes:
            if node["address"] not in addresses:
                name = f"{path}/{node['name']}" if node["name"] in names else node["name"]
                tags.append(Tag(name, node["address"], unit=node.get("unit", "")))
        return checked(tags)
    except TagError as error:
        raise FieldError("tags", str(error)) from None


async def _added(_: Job, added: ChangedInput) -> Content:
    note = Note(f"It publishes on {added['topic']}. Its values are kept only if a destination takes that topic.")
    return Content([note], links=[link("See live values", "/values")])


async def _loses(job: Job) -> Content:
    row = await job.run(inputs.show, name=job.name)
    text = f"{row['address']} is then no longer read, and its {row['tags']} tags are deleted. Queued values stay."
    return Content(
        [Note(text, bad=True)], printed=Printed("Its tags", f"{job.name}.csv", row["settings"].get("tags", ""))
    )


async def _certificate(job: Job) -> Content:
    own = await job.run(inputs.certificate)
    notes = [Note(f"Application URI: {own['uri']}"), Note(f"SHA-1 thumbprint: {own['sha1']}")]
    return Content(notes, printed=Printed("Trust this on the server", "forebay-opcua.pem", own["pem"]))


_STEPS: Final = (
    _step("Read the values", test=""),
    _step("Browse the PLC", node="")._replace(when=f"protocol={_BROWSING_SCHEMES}"),
    _step("List the file's tags", list=""),
)
_ADD: Final = Form(
    path="/inputs/add",
    title="Add a PLC",
    lead=f"The gateway reads this PLC over {ANY_PROTOCOL}, and never writes to it.",
    operation=inputs.add,
    load=_files,
    fields=(_PROTOCOL, Field("name", "Name", hint="Such as oven-2.", required=True), *_FIELDS),
    arguments=lambda job: {"input": _table(job)},
    check=_import,
    preview=_ask,
    steps=_STEPS,
    button="Add the source",
    done="Source {name} is added.",
    result=_added,
)
FORMS: Final = (
    _ADD,
    dataclasses.replace(_ADD, path="/inputs/browse", title="Browse a PLC"),
    Form.changing("source")(
        path="/inputs/edit",
        operation=inputs.set_,
        load=_input,
        fields=(_PROTOCOL, *_EDIT_FIELDS),
        arguments=lambda job: {"name": job.name, "changes": _changes(job)},
        check=_import,
        preview=_ask,
        steps=_STEPS,
    ),
    Form.removing("source")(
        path="/inputs/remove",
        operation=inputs.remove,
        load=_loses,
    ),
    Form(
        path="/inputs/certificate",
        title="The gateway's OPC UA certificate",
        operation=inputs.certificate,
        load=_certificate,
    ),
)
