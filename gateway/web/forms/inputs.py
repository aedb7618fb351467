"""The forms for PLCs, with the test of a connection and the browser of tags."""

import dataclasses
import json
import re
import urllib.parse
from typing import Final

from gateway.broker.services.inputs.job import missing_among
from gateway.common.settings.groups.input import FIELDS
from gateway.common.settings.plc.protocols import OPCUA, PROTOCOLS
from gateway.common.settings.plc.tag_table import Tag, TagError, checked, read_table, write_table
from gateway.common.status.inputs import Node, Probe
from gateway.manage.operations import inputs
from gateway.manage.operations.inputs import ChangedInput, ImportedTags
from gateway.web.forms import fields
from gateway.web.forms.fields import BLOCK, CHOICE, SWITCH, TABLE, Field, FieldError, folded
from gateway.web.forms.form import Cell, Content, Form, Job, Link, Note, Printed, Table, link, uploads
from gateway.web.forms.key_fields import defaults_as_none, file_keys, key_fields, stored_secrets
from gateway.web.forms.payloads import SHOWN_CHARS_MAX
from gateway.web.render import Values

_TAGS: Final = Field(
    "tags",
    "Tags",
    TABLE,
    "CSV that begins with the line name,address,type,scale,unit, such as: Oven,40001,int16,0.1,°C. "
    "A vendor's export or register map works too. For OPC UA and Allen-Bradley, you can browse the PLC instead.",
    required=True,
)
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
_WORKBOOK: Final = "workbook;base64,"  # forms.js puts this and a workbook's bytes into the field of the tags
_PROTOCOL: Final = Field(
    "protocol",
    "Protocol",
    CHOICE,
    preset=OPCUA,
    is_saved=False,
    options=tuple((scheme, protocol.title) for scheme, protocol in PROTOCOLS.items()),
)
_ADDRESS_HINT: Final = "Such as 10.0.0.5 or plc.local:4840; for a serial port, /dev/ttyUSB0."
_KEY_FIELDS: Final = key_fields(
    FIELDS,
    "address",
    _TAGS,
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
    text = job.given["tags"]
    is_new = "name" in job.given
    if not text or not (is_new or "tags" in job.changed):
        return
    if str(job.given["address"]).partition("://")[0].lower() not in PROTOCOLS:
        return  # the operation refuses the address first
    file = {"file_base64": text.removeprefix(_WORKBOOK)} if text.startswith(_WORKBOOK) else {"text": text}
    keys = fields.filled(job.given, "address", "first_address", "word_order", "unit_id")
    options = fields.filled(job.given, *(field.name for field in _LAYOUT))
    imported: ImportedTags = await job.run(inputs.import_, input=keys, **file, **options)
    job.remarks += map(_with_labels, imported["report"])
    if imported["error"]:
        where = f'. See the fields under "{_LAYOUT_TITLE}"' if imported["report"] else ""
        raise FieldError("tags", _with_labels(imported["error"]) + where)
    job.given["tags"] = job.changed["tags"] = imported["tags"]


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
    return dataclasses.replace(
        await _files(job),
        notes=stored_secrets(settings),
        values=settings | {"password": None, "protocol": settings["address"].partition("://")[0]},
    )


async def _ask(job: Job) -> Content:
    """Read the values, or list a folder, with the settings in the form."""
    step = dict(urllib.parse.parse_qsl(job.step, keep_blank_values=True))
    filled: Values = {"trust": step.pop("trust")} if "trust" in step else {}
    if not job.given["address"]:
        raise FieldError("address", "fill this in first")
    await _import(job)
    is_new = "name" in job.given
    draft: Values = {"input": _table(job) | filled} if is_new else {"name": job.name, "input": _changes(job) | filled}
    is_browsing, node = "node" in step, step.get("node", "")
    probe: Probe = await (job.run(inputs.browse, node=node, **draft) if is_browsing else job.run(inputs.try_, **draft))
    if probe["error"] or not is_browsing:
        return dataclasses.replace(_failed(probe, step) if probe["error"] else _values(probe), values=filled)
    path, notes = step.get("path", ""), []
    if "add" in step:
        below = probe if step["add"] else await job.run(inputs.browse, node=node, recursive=True, **draft)
        chosen = [
            child for child in below.get("nodes", []) if child["is_variable"] and step["add"] in ("", child["address"])
        ]
        tags = _with_tags(job.given["tags"], chosen, path)
        filled["tags"] = write_table(tags).strip()
        notes = [Note(below["error"], bad=True) if below["error"] else Note(f"Tags in the form: {len(tags)}.")]
    links = [
        _step("Add all below", node=node, path=path, add=""),
        *([_step("Back to the top", node="")] if node else []),
    ]
    rows = [_node_row(child, node, path) for child in probe.get("nodes", [])]
    return Content(
        notes, [Table(path or "Top level", ("Name", "Address", "Actions"), rows)], links=links, values=filled
    )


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


_STEPS: Final = (_step("Read the values", test=""), _step("Browse the PLC", node=""))
_ADD: Final = Form(
    path="/inputs/add",
    title="Add a PLC",
    lead="The gateway reads this PLC over OPC UA, Modbus, S7 or EtherNet/IP, and never writes to it.",
    back="/sources",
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
    Form(
        path="/inputs/edit",
        title="Change the source {name}",
        back="/sources",
        operation=inputs.set_,
        edits=True,
        load=_input,
        fields=(_PROTOCOL, *_FIELDS),
        arguments=lambda job: {"name": job.name, "changes": _changes(job)},
        check=_import,
        preview=_ask,
        steps=_STEPS,
        button="Save the changes",
        done="Source {name} is changed.",
    ),
    Form(
        path="/inputs/remove",
        title="Remove the source {name}?",
        back="/sources",
        operation=inputs.remove,
        load=_loses,
        destroys=True,
        button="Remove the source",
        done="Source {name} is removed.",
    ),
    Form(
        path="/inputs/certificate",
        title="The gateway's OPC UA certificate",
        back="/sources",
        operation=inputs.certificate,
        load=_certificate,
    ),
)
