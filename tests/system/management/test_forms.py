"""The forms of the web UI, against a real gateway."""

import asyncio
import base64
import gzip
import io
import re
import tomllib
from pathlib import Path
from typing import NamedTuple

import openpyxl
import pytest

from gateway.broker_access.control_client import ask
from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access
from gateway.common.settings.groups.output import with_shape
from gateway.web.forms.routes import FORMS
from tests.support.mqtt.wire import Wire
from tests.support.peers.plc import NodeOpcua
from tests.support.peers.plc.logix import Logix, Value, array
from tests.support.peers.required import require
from tests.support.process.harness import Broker, free_port
from tests.support.process.status_page import broker_with_page, status_of
from tests.support.process.waiting import wait_for
from tests.support.process.web_user import WebUser

PASSWORD = "correct horse"
MARKUP = '<script>alert("x")</script>'
COMMAND_LINE = re.compile(r"\s--[a-z]|forebay [a-z]+ ")
CONFIG = """\
# hall 3
[[uplink]]
name = "rich"
addresses = ["ws://127.0.0.1:PORT/mqtt?sig=secret"]
user = "site"
password = "remote secret"
keep_alive = "11s"
timestamp = "payload"
timestamp_field = "at"
sparkplug = { primary_host = "scada", history = "in_order", commands = false }
rules = [
  { direction = "out", filter = "#", local_prefix = "a/", remote_prefix = "site/", qos = 2 },
  { direction = "both", filter = "b/#", qos = 0 },
]

[[collector]]
name = "rich"
product = "telegraf"
topics = ["c/#", "d/+"]
values = { time_zone = "+01:00", decimal_comma = true }

[[mapping]]
name = "rich"
topic = "m/#"
group = "G"
node = "{2}"
types = { "a=b" = "Double" }
silence = 90

[[input]]
name = "rich"
address = "modbus://127.0.0.1:PORT"
unit_id = 3
tags = "Name;Address;Type\\nspeed;40001;int16"

[[output]]
name = "rich"
type = "influxdb"
url = "http://127.0.0.1:PORT"
topics = ["o/#"]
database = "plant"
token = "database secret"
tags = ["site=north"]
values = { decimal_comma = true }

[[source]]
name = "rich"
node = "G/N"
silence = "never"
"""


class GatewayWithLogins(NamedTuple):
    broker: Broker
    config: Path
    admin: WebUser
    operator: WebUser

    def state(self):
        """Return the settings, the passwords and the roles."""
        files = {name: (self.broker.data_dir / name).read_text() for name in ("passwd", "access.toml")}
        return tomllib.loads(self.config.read_text()) | files

    def row(self, table, name="rich"):
        return next(row for row in self.state()[table] if row["name"] == name)

    def device(self, client_id="plc"):
        return Wire.connect(self.broker.port, client_id, username="rich", password=PASSWORD)


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("forms")
    config = folder / "forebay.toml"
    config.write_text(CONFIG.replace("PORT", str(free_port())))
    broker, page = broker_with_page(folder / "data", {"http.login": "always"}, arguments=["--config", str(config)])
    broker.data_dir.mkdir()
    access = Access(broker.data_dir / "access.toml")
    for name, role in (("boss", "admin"), ("ann", "operator"), ("rich", "operator")):
        Passwords(broker.data_dir / "passwd").add(name, PASSWORD.encode())
        with access.change():
            access.set_role(name, role)
    with broker:
        page.wait()
        yield GatewayWithLogins(broker, config, WebUser(page, "boss", PASSWORD), WebUser(page, "ann", PASSWORD))
        assert "Traceback" not in broker.log()


def done(page):
    assert page.status == 200 and not page.fault, page.text
    result = page.text.partition("All changes")[0]  # the page of the changed thing follows
    assert not COMMAND_LINE.search(result), result
    return page


def test_every_edit_form_submitted_unchanged_changes_nothing(site):
    before, text = site.state(), site.config.read_text()
    for path in [*(f"{form.path}?name=rich" for form in FORMS if form.edits), "/settings"]:
        assert "Nothing was changed" in site.admin.submit(path).text, path
    assert (site.state(), site.config.read_text()) == (before, text)


@pytest.mark.parametrize(
    ("table", "field", "text", "keys"),
    [
        ("uplink", "max_bytes", "1GiB", {"max_bytes": "1GiB"}),
        ("uplink", "queue_qos0", "", {"queue_qos0": False}),
        ("uplink", "timestamp_field", "when", {"timestamp_field": "when"}),
        (
            "uplink",
            "sparkplug.primary_host",
            "h2",
            {"sparkplug": {"primary_host": "h2", "history": "in_order", "commands": False}},
        ),
        ("uplink", "payloads", "values", {"values": True, "timestamp": None}),
        (
            "collector",
            "values.unit_field",
            "u",
            {"values": {"time_zone": "+01:00", "decimal_comma": True, "unit_field": "u"}},
        ),
        ("collector", "failover_client_id", "spare", {"failover_client_id": "spare"}),
        ("collector", "topics", "c/#", {"topics": ["c/#"]}),
        ("mapping", "device", "{3}", {"device": "{3}"}),
        ("mapping", "max_nodes", "7", {"max_nodes": 7}),
        ("mapping", "payloads", "values", {"values": True}),
        ("input", "interval", "2s", {"interval": "2s"}),
        ("input", "unit_id", "", {"unit_id": None}),
        ("output", "topics", "p/#", {"topics": ["p/#"]}),
        ("output", "api", "3", {"api": 3}),
        ("source", "silence", "1h", {"silence": "1h"}),
    ],
)
def test_editing_one_field_changes_no_other(site, table, field, text, keys):
    path, before = f"/{table}s/edit?name=rich", site.state()
    former = site.admin.get(path).fields[field]
    done(site.admin.submit(path, {field: text}))
    row = {key: value for key, value in (before[table][0] | keys).items() if value is not None}
    assert site.state() == before | {table: [row, *before[table][1:]]}
    done(site.admin.submit(path, {field: former}))
    assert site.admin.get(path).fields[field] == former


def test_uplink_keeps_the_details_of_its_rules_and_its_secrets(site):
    path, before = "/uplinks/edit?name=rich", site.row("uplink")
    page = site.admin.get(path)
    assert "remote secret" not in page.html and "sig=secret" not in page.html
    elsewhere = {"addresses": f"{page.fields['addresses']}\nmqtt://127.0.0.1:{free_port()}"}
    assert "requires the admin role" in site.operator.submit(path, elsewhere).fault
    done(site.admin.submit(path, elsewhere | {"out": "a/#\nnew/#"}))
    rules = [
        before["rules"][0],
        {"direction": "in", "filter": "b/#", "qos": 0},
        {"direction": "out", "filter": "new/#"},
    ]
    addresses = [*before["addresses"], elsewhere["addresses"].split()[1]]
    assert site.row("uplink") == before | {"rules": rules, "addresses": addresses}


@pytest.mark.parametrize(
    ("local", "typed", "filters"),
    [("", "line4/#\nline5/#", ["line4/#", "line5/#"]), ("hall/", "hall/line5/#", ["line5/#"])],
)
def test_new_filter_of_an_uplink_is_renamed_like_the_others(site, local, typed, filters):
    rule = f'{{ direction = "out", filter = "line4/#", local_prefix = "{local}", remote_prefix = "site/" }}'
    text, path = site.config.read_text(), "/uplinks/edit?name=named"
    site.config.write_text(
        f'{text}\n[[uplink]]\nname = "named"\naddresses = ["mqtt://127.0.0.1:{free_port()}"]\nrules = [{rule}]\n'
    )
    assert f"{local}line4/# is site/line4/#" in site.admin.get(path).text
    assert f"{local}line5/# is site/line5/#" in done(site.admin.submit(path, {"out": typed})).text
    rules = site.row("uplink", "named")["rules"]
    assert [(one.get("local_prefix", ""), one["remote_prefix"], one["filter"]) for one in rules] == [
        (local, "site/", one) for one in filters
    ]
    done(site.admin.submit("/uplinks/remove?name=named"))


def test_an_admin_tests_adds_and_removes_an_output(site):
    edit = site.admin.get("/outputs/edit?name=rich")
    assert "database secret" not in edit.html and "is stored. Leave the field empty" in edit.text
    assert not any("stored" in site.admin.get(f"/{things}/add").text for things in ("outputs", "inputs"))
    typed = {"name": "rows", "type": "postgresql", "url": f"postgresql://127.0.0.1:{free_port()}/plant"}
    typed |= {"topics": "rows/#", "user": "plc", "password": "database secret"}
    assert site.operator.get("/outputs/add").status == 403
    assert "Connection refused" in site.admin.submit("/outputs/add", typed | {"preview": "test="}).text
    done(site.admin.submit("/outputs/add", typed))
    page = site.admin.get("/destination?name=rows")
    assert page.printed.startswith("SELECT"), page.html
    assert "CREATE TABLE" in site.admin.get("/outputs/sql?name=rows").printed
    assert site.row("output", "rows") == with_shape(typed | {"topics": ["rows/#"]})
    done(site.admin.submit("/outputs/pause?name=rows"))
    assert site.row("output", "rows")["paused"]
    done(site.admin.submit("/outputs/resume?name=rows"))
    wait_for(lambda: "PostgreSQL: rows/#" in site.admin.get("/destinations").text, "it is listed")
    done(site.admin.submit("/outputs/remove?name=rows"))
    assert [row["name"] for row in site.state()["output"]] == ["rich"]


def test_heartbeat_of_an_uplink_can_be_turned_off(site):
    path, before = "/uplinks/edit?name=rich", site.row("uplink")
    assert site.operator.submit(path, {"heartbeat": "often"}).fault.startswith("Heartbeat interval: ")
    done(site.operator.submit(path, {"heartbeat": "0"}))
    assert site.row("uplink") == before | {"heartbeat": "0"}
    done(site.operator.submit(path, {"heartbeat": str(before.get("heartbeat", ""))}))


def test_old_page_does_not_undo_a_newer_change(site):
    path = "/mappings/edit?name=rich"
    old = site.admin.get(path)
    done(site.admin.submit(path, {"max_metrics": "50"}))
    done(site.admin.submit(path, {"group": "H"}, old))
    assert (site.row("mapping")["max_metrics"], site.row("mapping")["group"]) == (50, "H")


def test_old_page_does_not_undo_another_key_of_the_same_table(site):
    path = "/collectors/edit?name=rich"
    old = site.admin.get(path)
    done(site.admin.submit(path, {"values.name_field": "tag"}))
    done(site.admin.submit(path, {"values.value_field": "v"}, old))
    assert {"name_field": "tag", "value_field": "v"}.items() <= site.row("collector")["values"].items()


def test_field_that_two_pages_have_edited_is_replaced_only_at_the_second_attempt(site):
    path = "/inputs/edit?name=rich"
    old = site.admin.get(path)
    done(site.admin.submit(path, {"interval": "7s", "timeout": "3s"}))
    page = site.admin.submit(path, {"interval": "9s"}, old)
    assert (page.status, page.invalid) == (409, "interval")
    assert "7s" in page.printed and page.fields["interval"] == "9s" and site.row("input")["interval"] == "7s"
    done(site.admin.submit(path, page=page))
    assert (site.row("input")["interval"], site.row("input")["timeout"]) == ("9s", "3s")


def test_typed_password_survives_an_error_without_being_in_the_page(site):
    page = site.admin.submit("/devices/add", {"name": "a:b", "password": "not for the page"})
    page = site.admin.submit("", {"name": "c:d"}, page)
    assert page.invalid == "name" and "not for the page" not in page.html
    placeholder = page.fields["password"]
    assert site.operator.submit("/uplinks/add", UPLINK | {"password": placeholder}).invalid == "password"
    edited = site.admin.submit("", {"name": "lathe", "password": f"{placeholder}!"}, page)
    assert (edited.invalid, edited.fields["password"]) == ("password", "")
    done(site.admin.submit("", {"name": "lathe"}, page))
    Wire.connect(site.broker.port, "lathe", username="lathe", password="not for the page").close()


def test_an_admitted_line_gateway_is_asked_for_its_times(site):
    assert site.admin.submit("/uplinks/admit", {"name": "line-4"}).invalid == "topics"
    given = {"name": "line-4", "topics": "spBv1.0/Hall/#"}
    printed = site.admin.submit("/uplinks/admit", given).printed
    assert "--out 'spBv1.0/Hall/#'" in printed and "--in 'spBv1.0/Hall/NCMD/#'" in printed
    assert site.admin.submit("/uplinks/admit", given).invalid == "name"
    done(site.admin.submit("/uplinks/admit", {"name": "line-4"}))
    password = re.search(r"FOREBAY_PASSWORD=(\S+)", printed)[1]
    with Wire.connect(site.broker.port, "line-4", version=5, username="line-4", password=password) as wire:
        assert "forebay-timestamp" in str(wire.connack["props"])


def test_password_and_role_change_separately(site):
    page = done(site.admin.submit("/devices/add", {"name": "press"}))
    password = re.search(r"password +(\S+)", page.printed)[1]
    done(site.admin.submit("/devices/edit?name=press", {"role": "application"}))
    Wire.connect(site.broker.port, "press", username="press", password=password).close()
    done(site.admin.submit("/devices/edit?name=press", {"password": " with spaces "}))
    Wire.connect(site.broker.port, "press", username="press", password=" with spaces ").close()
    assert Access(site.broker.data_dir / "access.toml").role_of("press") == "application"
    done(site.admin.submit("/devices/remove?name=press"))
    Wire.connect(site.broker.port, "press", username="press", password=" with spaces ", code=4).close()


COLLECTOR = {"name": "new", "topics": "x/#"}
UPLINK = {"name": "new", "addresses": "mqtt://127.0.0.1:9", "out": "x/#", "user": "u", "password": "typed"}
MAPPING = {"name": "new", "topic": "x/+", "group": "G", "node": "N"}


@pytest.mark.parametrize(
    ("path", "typed", "field"),
    [
        ("/devices/add", {"name": "boss"}, "name"),
        ("/devices/add", {"name": "a:b"}, "name"),
        ("/collectors/add", COLLECTOR | {"name": "rich"}, "name"),
        ("/collectors/add", COLLECTOR | {"topics": "x/#\nx/#/y"}, "topics"),
        ("/collectors/add", COLLECTOR | {"name": "$uplink/rich"}, "name"),
        ("/collectors/add", COLLECTOR | {"client_id": "rich"}, "client_id"),
        ("/collectors/add", COLLECTOR | {"failover_client_id": "rich"}, "failover_client_id"),
        ("/collectors/add", COLLECTOR | {"topics": ""}, "topics"),
        ("/collectors/add", COLLECTOR | {"payloads": "property"}, "payloads"),
        ("/collectors/add", COLLECTOR | {"values.time_zone": "Mars"}, "values.time_zone"),
        ("/collectors/add", COLLECTOR | {"port": "70000"}, "port"),
        ("/collectors/add", COLLECTOR | {"drain_rate": "fast"}, "drain_rate"),
        ("/collectors/add", COLLECTOR | {"host_id": "scada"}, "host_id"),
        ("/collectors/add", COLLECTOR | {"stand_in": "on"}, "stand_in"),
        ("/collectors/add", COLLECTOR | {"product": "factry", "by_login": ""}, None),
        ("/uplinks/add", UPLINK | {"addresses": "broker:1883"}, "addresses"),
        ("/uplinks/add", UPLINK | {"out": "x/#/y"}, "out"),
        ("/uplinks/add", UPLINK | {"out": ""}, "out"),
        ("/uplinks/add", UPLINK | {"user": ""}, "user"),
        ("/uplinks/add", UPLINK | {"name": "rich"}, "name"),
        ("/uplinks/edit?name=rich", {"max_bytes": "lots"}, "max_bytes"),
        ("/uplinks/edit?name=rich", {"user": "other"}, "password"),
        ("/mappings/add", MAPPING | {"node": "{3}"}, "node"),
        ("/mappings/add", MAPPING | {"types": "speed = fast"}, "types"),
        ("/mappings/add", MAPPING | {"topic": "m/#"}, "topic"),
        ("/inputs/add", {"name": "new", "address": "http://plc:502", "tags": "name,address\na,1"}, "address"),
        ("/inputs/add", {"name": "new", "address": "modbus://127.0.0.1:9"}, "tags"),
        (
            "/inputs/edit?name=rich",
            {"tags": "name,address\n" + "\n".join(f"tag {n},40001" for n in range(15_000)) + "\nx,y"},
            "tags",
        ),
        ("/inputs/edit?name=rich", {"user": "u"}, "user"),
        ("/sources/add", {"name": "new"}, None),
        ("/sources/edit?name=rich", {"silence": "long"}, "silence"),
        ("/settings/storage", {"store.max_bytes": "4"}, "store.max_bytes"),
    ],
)
def test_error_names_the_label_and_keeps_what_was_typed(site, path, typed, field):
    before, page = site.state(), site.admin.submit(path, typed)
    form = next(form for form in FORMS if form.path == path.partition("?")[0])
    labels = {one.name: one.label for one in form.fields}
    assert page.status in (409, 422) and not COMMAND_LINE.search(page.fault), page.fault
    assert page.invalid == field, page.fault
    assert (
        page.fault.startswith(f"{labels[field]}: ")
        if field
        else any(f'"{one}"' in page.fault for one in labels.values())
    )
    shown = {name: text for name, text in typed.items() if name != "password"}
    assert {name: (page.fields[name] or "").replace("\r", "") for name in shown} == shown
    assert site.state() == before


@pytest.mark.parametrize("product", ["telegraf", "ignition", "factry", "node-red", "redpanda", "other"])
@pytest.mark.parametrize(("payloads", "topics"), [("values", "spBv1.0/#"), ("payload", "x/#"), ("off", "x/#")])
def test_printed_settings_name_no_command(site, product, payloads, topics):
    typed = {"product": product, "name": "new", "client_id": "new", "topics": topics, "payloads": payloads}
    assert "new" in done(site.admin.submit("/collectors/add", typed)).printed
    done(site.admin.submit("/collectors/remove?name=new"))


def test_presets_are_the_safe_choices(site):
    done(site.admin.submit("/collectors/add", {"name": "safe", "topics": "spBv1.0/#"}))
    done(site.admin.submit("/uplinks/add", UPLINK | {"name": "safe", "out": "spBv1.0/#"}))
    collector, uplink = site.row("collector", "safe"), site.row("uplink", "safe")
    assert all(collector[key] is True for key in ("values", "queue_qos0", "keep_queue"))
    assert not {"queue_qos0", "values", "timestamp"} & uplink.keys(), "payloads stay unchanged"
    assert [*collector["topics"], uplink["rules"][0]["filter"]] == ["spBv1.0/#", "spBv1.0/#"]


def test_operator_gets_only_its_own_forms(site):
    before, token = site.state(), site.operator.get("/uplinks/add").fields["token"]
    forbidden = {form.path for form in FORMS if form.operation.role == "admin"}
    assert {"/devices/add", "/collectors/edit", "/mappings/remove", "/sources/edit"} <= forbidden
    for path in forbidden:
        page = site.operator.get(f"{path}?name=rich")
        assert (page.status, page.fields) == (403, {})
        assert site.operator.post(f"{path}?name=rich", {"token": token, "role": "admin"}).status == 403
    settings = site.operator.get("/settings")
    assert not {"set.collector", "set.mapping", "set.source", "set.data_dir"} & settings.fields.keys()
    assert 'href="/users"' not in settings.html and 'href="/users"' in site.admin.get("/settings").html
    review = site.operator.post("/settings/review", {"token": token, "set.source": "[]"})
    assert review.status == 403
    assert site.state() == before
    pages = ["/", "/sources", "/destinations", "/report", "/dead-letters", "/resend", "/uplinks/edit?name=rich"]
    offered = [{link.partition("?")[0] for path in pages for link in user.get(path).links} for user in site[2:]]
    assert {"/collectors/edit", "/devices/add"} <= offered[0]
    assert "/uplinks/edit" in offered[1] and not offered[1] & forbidden


def test_previews_show_a_live_message_as_text_and_save_nothing(site):
    before = site.state()
    with site.device() as wire:
        wire.publish_done("p/<i>", b'{"<b>speed": 21.5, "note": "<script>alert(1)</script>"}', retain=True)
    for path, typed in (
        ("/collectors/add", {"topics": "none/#\np/#"}),
        ("/uplinks/add", {"out": "p/#", "payloads": "values"}),
        ("/mappings/add", MAPPING | {"topic": "p/+", "device": "{2}"}),
    ):
        page = done(site.admin.submit(path, typed | {"preview": "1"}))
        assert re.search(r"<b>speed\s+21.5", page.text) and "<script>alert" not in page.html and "<i>" not in page.html
    unchanged = done(site.admin.submit("/uplinks/add", {"out": "p/#", "preview": "1"})).text
    assert re.search(r'gets these 55 bytes\s+{"<b>speed": 21.5, "note"', unchanged)
    own = {"sample.topic": "q/t", "sample.payload": "21,5", "values.decimal_comma": "on", "preview": "1"}
    assert re.search(r"t\s+21.5", done(site.admin.submit("/collectors/add", own)).text)
    assert site.state() == before


def test_preview_applies_the_option_that_settles_a_doubt(site):
    own = {"sample.topic": "q/t", "sample.payload": '{"level": "19.5 m"}'}
    for path in ("/collectors/add", "/sources/add"):
        page = done(site.admin.submit(path, own | {"preview": "1"}))
        assert "A number in quotes has a unit" in page.text and 'value="apply?quoted_numbers=on"' in page.html
        page = done(site.admin.submit(path, own | {"preview": "apply?quoted_numbers=on"}))
        assert re.search(r"level\s+19.5", page.text) and "A number in quotes has a unit" not in page.text
        assert re.search(r'name="values.quoted_numbers"[^>]* checked', page.html)


def test_new_filter_that_matches_no_source_is_pointed_out(site):
    with site.device() as wire:
        for force in (b"1", b"2"):  # a single message is taken for a test
            wire.publish_done("hall/press/force", force)
    wait_for(lambda: "hall/press" in site.admin.get("/sources/add").text, "the source is not recorded")
    topics = "hall/#\n$share/g/hall/+/force\nuns/G/#\nHall/#"
    assert "arrived on Hall/# in" in done(site.admin.submit("/collectors/add", {"name": "case", "topics": topics})).text
    page = done(site.admin.submit("/collectors/edit?name=case", {"topics": f"{topics}\nhall/press/#"}))
    assert "Nothing has arrived" not in page.text
    for table, typed in (("uplink", UPLINK | {"out": "hall"}), ("mapping", MAPPING | {"topic": "hall"})):
        assert "arrived on hall in" in done(site.admin.submit(f"/{table}s/add", typed)).text
        done(site.admin.submit(f"/{table}s/remove?name=new"))
    done(site.admin.submit("/collectors/remove?name=case"))


def test_source_that_a_link_names_gets_the_suggested_name_and_silence(site):
    with site.device("scale") as wire:  # each machine has one suggestion
        wire.publish_done("yard", b"1")
        wire.publish_done("yard", b"2")
    wait_for(lambda: site.admin.get("/sources/add?topic=yard").fields["name"] == "yard", "no name is suggested")
    done(site.admin.submit("/sources/add?topic=yard"))
    assert site.row("source", "yard")["topic"] == "yard"
    done(site.admin.submit("/sources/remove?name=yard"))


def test_names_with_markup_stay_text(site):
    pages = [done(site.admin.submit("/collectors/add", {"name": MARKUP, "topics": f"{MARKUP}/#"}))]
    pages += [site.admin.submit("/devices/add", {"name": MARKUP}), site.admin.get("/users")]
    name = "%3Cscript%3Ealert(%22x%22)%3C/script%3E"
    pages += [site.admin.get(f"{form.path}?name={name}&id={name}&to={name}") for form in FORMS]
    pages.append(done(site.admin.submit(f"/collectors/remove?name={name}")))
    assert all("<script>alert" not in page.html for page in pages)
    assert all(MARKUP in page.text for page in (*pages[:3], pages[-1]))


def test_forms_say_what_they_destroy_and_need_consent(site):
    done(site.operator.submit("/uplinks/add", UPLINK | {"name": "far", "out": "far/#"}))
    with site.device() as wire:
        for _ in range(3):
            wire.publish_done("far/x", b"1" * 1000)
    review = site.operator.submit("/settings", {"set.store.when_full": '"block"'})
    assert "discard" not in review.fields
    page = site.operator.submit("/uplinks/edit?name=far", {"max_bytes": "1KiB"})
    assert "deletes" in page.fault and not COMMAND_LINE.search(page.fault) and "discard" in page.fields
    page = site.operator.submit("/uplinks/remove?name=far")
    assert "3 queued messages have not been sent" in page.text and '"Delete its queued messages"' in page.fault
    assert "3 queued messages were deleted" in site.operator.submit("/uplinks/remove?name=far", {"discard": "on"}).text


def test_removal_of_a_collector_ends_an_empty_session_and_asks_about_a_backlog(site):
    for name in ("idle", "late", "full"):
        done(site.admin.submit("/collectors/add", {"name": name, "topics": f"{name}/#"}))
    old = site.admin.get("/collectors/remove?name=late")
    with site.device() as wire:
        for name in ("late", "full"):
            wire.publish_done(f"{name}/x", b"1")
    assert "a destination's account" in site.admin.get("/users/remove?name=idle").text
    done(site.admin.submit("/collectors/remove?name=idle"))
    assert "not collected 1 queued" in site.admin.get("/collectors/remove?name=late").text
    assert "still takes disk space" in done(site.admin.submit("", page=old)).text
    assert "1 queued messages were deleted" in site.admin.submit("/users/remove?name=full", {"end_sessions": "on"}).text
    ids = {row["client_id"] for row in ask(site.broker.data_dir / "control.sock", {"cmd": "sessions"})}
    assert ids & {"idle", "late", "full"} == {"late"}


def test_settings_page_asks_before_a_limit_deletes_messages(site):
    done(site.admin.submit("/collectors/add", {"name": "slow", "topics": "slow/#"}))
    with site.device() as wire:
        for _ in range(3):
            wire.publish_done("slow/x", b"1" * 40_000)
    review = site.operator.submit("/settings", {"set.application_log.max_bytes": '"64KiB"'})
    assert "of the 3 messages queued for slow" in review.fault
    refused = site.operator.submit("", page=review)
    assert refused.status == 409 and not COMMAND_LINE.search(refused.fault)
    assert refused.fields["set.application_log.max_bytes"] == '"64KiB"'
    assert site.operator.submit("", {"discard": "on"}, review).status == 200
    assert site.state()["application_log"]["max_bytes"] == "64KiB"


def test_storage_form_asks_before_it_deletes_kept_messages(site):
    path, keep = "/settings/storage", "application_log.keep_bytes"
    done(site.admin.submit(path, {keep: "10MiB"}))
    done(site.admin.submit("/collectors/add", {"name": "kept", "topics": "kept/#"}))
    with site.device() as wire:
        for _ in range(8):  # more than a segment, since other queues may need the first
            wire.publish_done("kept/x", b"1" * 400_000)
    done(site.admin.submit("/collectors/remove?name=kept", {"end_sessions": "on"}))
    wait_for(lambda: status_of(site.broker)["store"]["kept_bytes"], "nothing is kept")
    done(site.admin.submit(path, {keep: "5MiB"}))
    for name, text in ((keep, ""), (keep, "0"), ("application_log.keep_age", "1s")):
        assert "is kept for a resend" in site.admin.submit(path, {name: text}).fault
    assert site.admin.submit(path, {keep: "lots"}).invalid == keep
    done(site.admin.submit(path, {keep: "0", "discard": "on"}))


def test_dead_letters_are_inspected_requeued_and_deleted(site):
    typed = MAPPING | {"name": "typed", "topic": "t/+", "metric": "v", "types": "v = Int64", "payloads": "off"}
    done(site.admin.submit("/mappings/add", typed))
    host = Wire.connect(site.broker.port, "host", username="ann", password=PASSWORD)
    host.subscribe("spBv1.0/G/+/N")  # without a synchronised clock, a mapping waits for a receiver
    with site.device() as wire:
        for text in (b"<u>one", b"two", b"three"):
            wire.publish_done("t/1", text)
    wait_for(lambda: re.search(r"mappings\s+3", site.admin.get("/dead-letters").text), "no dead letters")
    path = next(link for link in site.admin.get("/dead-letters").links if link.startswith("/dead-letters?"))
    page = site.admin.get(path)
    assert "<u>one" in page.text and "<u>" not in page.html and "Int64" in page.text
    assert "two" not in site.operator.get(path).text
    delete = next(link for link in page.links if link.startswith("/dead-letters/delete?"))
    assert "deleted: 1" in done(site.operator.submit(delete)).text
    assert "<u>one" not in site.admin.get(path).text
    done(site.admin.submit("/mappings/edit?name=typed", {"types": "v = String"}))
    with host:
        assert "queued again: 2" in done(site.operator.submit(path.replace("?", "/requeue?"))).text
        got = b""
        while b"two" not in got or b"three" not in got:
            got += host.take(1)[0]["payload"]
    assert b"one" not in got and "no refused messages" in site.admin.get(path).text
    assert "forgotten: 0" in done(site.admin.submit("/mappings/forget?name=typed", {})).text
    assert "forgotten: 1" in done(site.admin.submit("/mappings/forget?name=typed", {"older_than": "0"})).text


def test_delete_all_spares_the_messages_that_are_refused_after_its_count(site):
    typed = MAPPING | {"name": "whole", "topic": "w/+", "metric": "v", "types": "v = Int64", "payloads": "off"}
    done(site.admin.submit("/mappings/add", typed))

    def refuse(count, total):
        with site.device() as wire:
            for _ in range(count):
                wire.publish_done("w/1", b"text")
        wait_for(lambda: re.search(rf"mappings\s+{total}\b", site.admin.get("/dead-letters").text), "no dead letters")

    with Wire.connect(site.broker.port, "host", username="ann", password=PASSWORD) as host:
        host.subscribe("spBv1.0/G/+/N")
        refuse(2, 2)
        path = next(link for link in site.admin.get("/dead-letters").links if "/delete-all?" in link)
        question = site.admin.get(path)
        refuse(70, 72)
        assert "All 2 messages" in question.text and "deleted: 2." in done(site.admin.submit("", page=question)).text
        assert "deleted: 70." in done(site.admin.submit(path)).text


@pytest.mark.timeout(900)
def test_opcua_server_is_trusted_and_browsed_in_the_form(site, tmp_path):
    require(missing=NodeOpcua.missing())

    def press(page, button, **typed):
        return done(site.admin.submit("", typed | {"preview": page.buttons[button]}, page))

    with NodeOpcua(tmp_path / "plc") as plc:
        page = press(site.admin.get("/inputs/browse"), "Browse the PLC", name="ua", address=plc.address)
        assert plc.fingerprint() in page.text and not page.fields["trust"]
        page = press(press(press(page, "Trust this certificate"), "Open Types"), "Add Text")
        page = press(press(press(page, "Back to the top"), "Open Line"), "Add all below")
        page = press(page, "Read the values")
        assert "4 of 4" in page.text and "Größe <b>" in page.text
        done(site.admin.submit("", page=page))
        row = site.row("input", "ua")
        assert row["trust"] == plc.fingerprint()
        assert [line.partition(",")[0] for line in row["tags"].split()] == ["name", "Text", "v0", "v1", "v2"]
        assert "v2" in site.admin.get("/inputs/remove?name=ua").printed
        done(site.admin.submit("/inputs/remove?name=ua"))


async def test_an_allen_bradley_controller_is_browsed_in_the_form(site):
    def press(page, button, **typed):
        return done(site.admin.submit("", typed | {"preview": page.buttons[button]}, page))

    def add_input():
        typed = {"name": "ab", "protocol": "enip", "address": plc.address.removeprefix("enip://"), "slot": "1"}
        page = press(site.admin.get("/inputs/add"), "Browse the PLC", **typed, deadband="0,5", tag_topics="plant/ab")
        page = press(press(press(page, "Add Level"), "Open Program:Main"), "Add all below")
        page = press(page, "Read the values")
        assert "3 of 3" in page.text and "21.5" in page.text
        done(site.admin.submit("", page=page))
        row = site.row("input", "ab")
        names = [line.partition(",")[0] for line in row["tags"].split()]
        assert names == ["name", "Level", "Program:Main.Zones[0]", "Program:Main.Zones[1]"]
        assert (row["slot"], row["tag_topics"]) == (1, "plant/ab")
        wait_for(lambda: "0.5 for all tags" in site.admin.get("/source?name=ab").text, "its page has the deadband")
        done(site.admin.submit("/inputs/remove?name=ab"))

    async with Logix({"Level": Value("REAL", 21.5), "Program:Main": {"Zones": array("INT", [1, 2])}}, slot=1) as plc:
        await asyncio.to_thread(add_input)


def test_the_tags_of_a_packed_l5x_file_are_listed_and_chosen(site):
    tags = '<Tag Name="Delays" DataType="TIMER" Dimensions="4001"/>'
    file = f"<RSLogix5000Content><Controller><Tags>{tags}</Tags></Controller></RSLogix5000Content>"
    packed = "file;base64," + base64.b64encode(gzip.compress(file.encode())).decode()
    typed = {"name": "line", "address": "enip://127.0.0.1:9", "tags": packed}
    assert 'choose some with "Choose tags"' in site.admin.submit("/inputs/add", typed).text
    listed = site.admin.submit("/inputs/add", typed | {"preview": "list="})
    assert "20,005 tags are too many" in listed.text and "Delays[0].ACC" in listed.text
    added = site.admin.submit("/inputs/add", typed | {"match": "Delays[400?].ACC"})
    assert "Tags: 1. Requests in each poll: about 1" in added.text
    assert site.row("input", "line")["tags"].split()[1:] == ["Delays[4000].ACC,Delays[4000].ACC,DINT"]
    assert site.admin.submit("/inputs/remove?name=line", {}).status == 200


def test_a_late_preview_does_not_take_the_result_of_a_save(site):
    form = site.admin.get("/inputs/add")
    typed = form.fields | {"name": "late", "address": "modbus://127.0.0.1:9", "tags": "name,address\na,40001"}
    saved = site.admin.post(form.action, typed)
    assert "is added" not in site.admin.post(form.action, typed | {"preview": "list="}).text
    assert "Source late is added" in site.admin.get(saved.location).text
    done(site.admin.submit("/inputs/remove?name=late"))


def test_a_workbook_is_imported_once_its_unreadable_lines_are_skipped(site):
    book, file = openpyxl.Workbook(), io.BytesIO()
    for row in (["Signal", "Address", "Type"], ["Speed", 40001, "N"], ["Odd", 40002, "X"], ["Far", "40003-4", "N"]):
        book.active.append(row)
    book.save(file)
    tags = "file;base64," + base64.b64encode(file.getvalue()).decode()
    typed = {"name": "book", "address": "modbus://127.0.0.1:9", "tags": tags, "types": "N=int16"}
    refused = site.admin.submit("/inputs/add", typed)
    assert refused.invalid == "tags" and '"Skip what cannot be read"' in refused.fault
    assert "line 3 (Odd)" in refused.text and "line 4 (Far)" in refused.text
    added = site.admin.submit("/inputs/add", typed | {"skip_unreadable": "on"})
    assert "skipped: line 3 (Odd)" in added.text
    assert "Speed,40001,int16" in site.admin.get("/inputs/remove?name=book").text
    assert site.admin.submit("/inputs/remove?name=book", {}).status == 200
