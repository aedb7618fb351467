"""The forms for collectors."""

import dataclasses
from typing import Final

from gateway.common.base.stamp import JSON_VALUES, LINE_VALUES, NO_STAMP, OFF
from gateway.common.messages import Message
from gateway.common.settings.groups.collector import DELIVERY_SECTION, OPTIONS
from gateway.common.settings.products import PRODUCTS
from gateway.connectors.presets.collector_config import NEEDS_CA
from gateway.manage.operations import collectors
from gateway.manage.operations.collectors import PASSWORD, AddedCollector
from gateway.web.forms import coverage, payloads, removal, wording
from gateway.web.forms.fields import CHOICE, LINES, NUMBER, SWITCH, Field, filled, folded
from gateway.web.forms.form import Content, Form, Job, Link, Note, Printed, Table, link, row_named
from gateway.web.forms.key_fields import key_fields
from gateway.web.render import Values

_TITLES: Final = {name: product.title for name, product in PRODUCTS.items()} | {"other": "Another MQTT client"}
_ON_BY_DEFAULT: Final = ("queue_qos0", "keep_queue", "by_login")
_SWITCHES: Final = (*_ON_BY_DEFAULT, "no_tls")
_TOPICS: Final = Field(
    "topics", "Topic filters", LINES, "One per line, such as line4/# or spBv1.0/#", required=True, aka=("topic",)
)
_KEYS: Final = key_fields(
    OPTIONS,
    Field("client_id", "Client id", hint="Empty for the name. Factry needs none.", section=DELIVERY_SECTION),
    "failover_client_id",
    *folded(
        DELIVERY_SECTION,
        Field(
            "drain_rate", "Catch-up rate", NUMBER, "Messages per second, above that of your traffic; 0 for no limit."
        ),
        Field("max_inflight", "Inflight window", NUMBER, "The most unacknowledged messages. Empty for the default."),
    ),
)
_ADDRESS: Final = folded(
    "How it reaches the gateway",
    Field("host", "Gateway address", hint="Empty for the address in your browser."),
    Field("port", "Port", NUMBER, "Only if a port is forwarded to the gateway's."),
    Field("no_tls", "Connect without TLS", SWITCH),
)


def _format(job: Job) -> Values:
    reader = payloads.reader(job)
    options = {"value_options": reader} if isinstance(reader, dict) else {}
    return {"values": bool(reader), "timestamp": payloads.place(job)} | options


def _address(job: Job) -> Values:
    return filled(job.given, "host", "port") | ({"tls": False} if job.given["no_tls"] else {})


async def _preview(job: Job) -> Content:
    product = PRODUCTS.get(job.given.get("product") or job.start.values.get("product", ""))
    return await payloads.preview(job, "topics", LINE_VALUES if product and product.takes_points else JSON_VALUES)


def _new(job: Job) -> Values:
    turned_off = {key: False for key in _ON_BY_DEFAULT if not job.given[key]}  # else the operation decides
    others = {key: value for key, value in payloads.others(filled(job.given)).items() if key not in _SWITCHES}
    product = PRODUCTS.get(job.given["product"])
    if product and product.needs_time_choice and job.given["payloads"] == OFF:
        others["accept_undated"] = True  # the form has asked
    return others | turned_off | _format(job) | _address(job)


def _changes(job: Job) -> Values:
    cleared: Values = {name: key.cleared for name, key in OPTIONS.items()}
    cleared |= {"client_id": job.name, "drain_rate": 0, "max_inflight": 0, "timestamp_field": NO_STAMP.field}
    own = {key: cleared.get(key) if value is None else value for key, value in payloads.others(job.changed).items()}
    return {"name": job.name} | own | (_format(job) if job.touched("payloads", "values") else {})


def _printed(job: Job, product: str, lines: list[str], notes: list[Note], *links: Link) -> Content:
    file = f"{job.name}.{PRODUCTS[product].config_ending}"
    needs_ca = any(isinstance(line, Message) and line.parts.code == NEEDS_CA for line in lines)
    ca = [link("Download ca.crt", "/ca.crt")] if needs_ca else []
    printed = Printed("Enter this in the program", file, wording.printed(lines))
    return Content(notes, printed=printed, links=[*ca, *links])


async def _added(job: Job, added: AddedCollector) -> Content:
    note = Note("Its messages are queued from now on. The password is shown only once.")
    return _printed(job, job.given["product"], added["set"], [note, *await coverage.unmatched(job, "topics")])


async def _settings(job: Job, *notes: Note) -> Content:
    row = await job.run(collectors.show, name=job.name)
    renew = link("Give it a new password", "/users/edit", name=job.name)
    return _printed(job, row["product"], row["set"], [*notes, Note(f"Replace {PASSWORD} with its password.")], renew)


async def _changed(job: Job, _: object) -> Content:
    return await _settings(job, *await coverage.unmatched(job, "topics"))


async def _collector(job: Job) -> Content:
    row = await job.run(collectors.show, name=job.name)
    job.warnings.clear()  # they are about the printed address
    limits = {key: row[key] or None for key in ("max_inflight", "drain_rate")}
    values = dict.fromkeys(_ON_BY_DEFAULT, False) | row | limits | payloads.loaded(row)
    return Content(values=values, links=[link("Show its settings", "/collectors/show", name=job.name)])


async def _loses(job: Job) -> Content:
    row_named(await job.run(collectors.list_), job.name, "collector")
    return await removal.asked(job, Note("Its account and its settings are deleted.", bad=True))


async def _declared(job: Job) -> Content:
    rows = [
        (row["name"], ", ".join(row["topics"]), (link("Edit", "/collectors/edit", row["name"], name=row["name"]),))
        for row in await job.run(collectors.list_)
    ]
    return Content(tables=[Table("Programs", ("Name", "Topic filters", "Actions"), rows)] if rows else [])


ADD: Final = Form(
    path="/collectors/add",
    title="Add a program",
    lead="A historian or agent that connects to the gateway. Its messages are queued while it is offline.",
    operation=collectors.add,
    fields=(
        Field("product", "Product", CHOICE, preset="telegraf", options=tuple(_TITLES.items()), required=True),
        Field("name", "Name", hint="Also its user name, such as historian.", required=True),
        _TOPICS,
        *payloads.FORMAT,
        *payloads.READER,
        *payloads.SAMPLE,
        *_KEYS,
        *folded(
            "Sparkplug host",
            Field("host_id", "Primary host id", hint="For Ignition with a Sparkplug topic, empty means the name."),
            Field("stand_in", "Report it online to the nodes while it is offline", SWITCH),
        ),
        *_ADDRESS,
    ),
    arguments=_new,
    preview=_preview,
    button="Add the program",
    done="Destination {name} is added.",
    result=_added,
)
REMOVE: Final = Form.removing("destination")(
    path="/collectors/remove",
    operation=collectors.remove,
    load=_loses,
    fields=(removal.END, removal.QUEUED),
    check=removal.require_as_counted,
    arguments=removal.arguments,
    result=removal.finished,
)
COLLECTORS: Final = dataclasses.replace(
    ADD, path="/collectors", load=_declared, preview=None, fields=tuple(field for field in ADD.fields if field.is_saved)
)
FORMS: Final = (
    ADD,
    Form.changing("destination")(
        path="/collectors/edit",
        lead="Its queue and its password stay.",
        operation=collectors.set_,
        load=_collector,
        fields=(_TOPICS, *payloads.FORMAT, *payloads.READER, *payloads.SAMPLE, *_KEYS),
        arguments=_changes,
        preview=_preview,
        result=_changed,
    ),
    Form(
        path="/collectors/show",
        title="Settings for {name}",
        operation=collectors.show,
        load=_settings,
    ),
    REMOVE,
)
