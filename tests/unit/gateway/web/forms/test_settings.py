"""Viewing and editing settings in the web interface."""

import html
import re
from pathlib import Path

import pytest

from gateway.broker.net.control import CommandError
from gateway.common.settings.table import TABLE
from gateway.web.everyday_settings import plain
from gateway.web.forms.settings import meant
from tests.support.process.web_user import Seen
from tests.unit.gateway.web.forms.settings_steps import confirm, review, send
from tests.unit.gateway.web.rig import Rig

FILE = "# Ours.\n[mqtt]\nmax_inflight = 40 # as it must be\n"
NAME = "set.mqtt.max_inflight"


async def test_every_setting_shows_its_active_value(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        said = await rig.get("/settings")
    for name in TABLE:
        assert f"<code>{name}</code>" in said.text
    assert re.search(r'name="set\.mqtt\.max_inflight" value="40"', said.text)
    assert "default 32" in said.text


async def test_a_change_is_reviewed_by_its_label_before_it_is_saved(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        question = await review(rig, {NAME: "50", "set.log.level": "debug", "set.mqtt.upgrade_qos": "false"})
        assert sorted(re.findall("<li>(.*)</li>", html.unescape(question.html))) == [
            'What the log shows: from "Normal events" (default) to "Everything"',
            "mqtt.max_inflight: from 40 to 50",
        ]
        assert rig.config.read_text() == FILE
        assert "The changes are active." in (await confirm(rig, question)).text
        assert rig.config.read_text().startswith(FILE.replace("40", "50"))
        assert {"cmd": "reload"} in rig.asked
        assert "Nothing was changed." in (await confirm(rig, question)).text


async def test_a_needed_restart_links_to_its_place(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        rig.answers["reload"] = ["durability"]
        saved = await confirm(rig, await review(rig, {"set.durability": '"os"'}))
        assert "A restart is needed for durability" in saved.text and "/system#restart" in saved.links


async def test_broker_refusal_is_shown(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        rig.answers["reload"] = CommandError("tls.cert: gone; everything stays as it was")
        saved = await confirm(rig, await review(rig, {NAME: "50"}))
        assert "The broker could not apply the change: tls.cert: gone" in saved.text


async def test_invalid_value_is_not_saved_and_stays_in_its_form_field(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        for value in ("many", "0", "5\nlisten = []", '"5', "", "[" * 2000):
            said = await rig.post("/settings/review", form={NAME: value})
            assert said.status == 422, value
            assert "expected an integer from 1 to 65535" in html.unescape(said.text), value
        said = await rig.post("/settings/review", form={"set.listen": "[]"})
        assert "expected at least one" in html.unescape(said.text)
        assert rig.config.read_text() == FILE


async def test_unchanged_form_reports_that_nothing_was_changed(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        assert "Nothing was changed." in (await rig.post("/settings/review", form={NAME: "40"})).text


async def test_a_setting_that_somebody_changes_during_the_review_is_not_overwritten(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        question = await review(rig, {NAME: "50"})
        other = FILE.replace("40", "45")
        rig.config.write_text(other)
        refused = await confirm(rig, question)
        assert (refused.status, refused.printed, refused.fields[NAME]) == (409, "45", "50")
        assert rig.config.read_text() == other


async def test_old_page_changes_only_what_was_typed_into_it(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        old = Seen(200, (await rig.get("/settings")).text).fields
        other = FILE + 'max_topic_alias = 3\n[[source]]\nname = "new"\ntopic = "new/#"\n'
        rig.config.write_text(other)
        refused = await review(rig, old | {NAME: "many"})
        assert (refused.fields[NAME], refused.fields["set.mqtt.max_topic_alias"]) == ("many", "3")
        assert "after you opened the page" in (await review(rig, old | {"set.mqtt.max_topic_alias": "4"})).fault
        await confirm(rig, await review(rig, refused.fields | {NAME: "50"}))
        assert rig.config.read_text() == other.replace("40", "50")


async def test_only_the_reviewed_change_is_saved(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        question = await review(rig, {NAME: "50"})
        question.fields[NAME] = "60"
        assert "from 40 to 60" in (await confirm(rig, question)).text
        assert (await send(rig, "/settings/save", {NAME: "70"})).confirmation
        assert rig.config.read_text() == FILE


async def test_a_disk_limit_beyond_the_disk_is_refused(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        refused = await review(rig, {"set.store.max_bytes": "900000GiB"})
        assert refused.fault.startswith("Disk limit: the whole disk has only")


async def test_settings_are_read_only_without_a_config_file(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        page = await rig.get("/settings")
        assert "forebay run --config FILE" in page.text
        assert "Review changes" not in page.text
        said = await rig.post("/settings/review", form={NAME: "50"})
        assert said.status in (409, 422) and "settings file" in Seen(200, said.text).fault


async def test_command_line_overrides_are_shown(tmp_path: Path) -> None:
    async with Rig(tmp_path, "mqtt.max_inflight=60", config=FILE) as rig:
        assert "takes precedence over the file" in (await review(rig, {NAME: "50"})).text


async def test_config_file_that_became_invalid_is_reported(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        rig.config.write_text("nothing = 1\n")
        assert "unknown key" in (await rig.get("/settings")).text


UPLINK = """[[uplink]]
name = "cloud"
addresses = ["mqtts://broker.example"]
user = "gateway"
password = "s3cret"
rules = [{ direction = "out", filter = "line/#" }]
"""


async def test_password_is_never_shown_or_overwritten_by_its_mask(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE + UPLINK) as rig:
        page = await rig.get("/settings")
        assert "s3cret" not in page.text
        assert "holds a password: change it with the forms" in page.text
        question = await review(rig, {"set.uplink": "[]", NAME: "50"})
        assert "s3cret" not in question.html
        await confirm(rig, question)
        assert rig.config.read_text() == FILE.replace("40", "50") + UPLINK


async def test_text_needs_no_quotes_but_half_a_pair_is_refused(tmp_path):
    async with Rig(tmp_path, config=FILE) as rig:
        await confirm(rig, await review(rig, {"set.primary_host.id": " scada\n"}))
        assert 'id = "scada"' in rig.config.read_text()
        assert (await review(rig, {"set.primary_host.id": '"scada'})).status == 422


@pytest.mark.parametrize(
    ("name", "typed", "value"),
    [
        ("listen", "0.0.0.0:1883, [::1]:1884", ["0.0.0.0:1883", "[::1]:1884"]),
        ("listeners.tls", "", []),
        ("allow_anonymous", "true", "true"),
        ("primary_host.id", "123", "123"),
        ("primary_host.id", "", ""),
        ("store.max_bytes", "2GiB", "2GiB"),
        ("alarms.buffer_percent", "70", 70),
    ],
)
def test_an_everyday_setting_is_typed_and_shown_without_toml(name: str, typed: str, value: object) -> None:
    kind = TABLE[name].kind
    saved = kind.parse(meant(name, typed))
    assert saved == kind.parse(value) and plain(kind.show(saved)) == typed


async def test_review_gives_a_bare_duration_its_unit_and_a_size_keeps_a_unit(tmp_path: Path) -> None:
    async with Rig(tmp_path, config='store.max_bytes = "1,5 GB"\n') as rig:
        assert 'name="set.store.max_bytes" value="1500MB"' in (await rig.get("/settings")).text
        assert "to 15s" in (await review(rig, {"set.alarms.offline_after": "15"})).text
