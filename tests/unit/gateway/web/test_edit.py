"""Viewing and editing settings in the web interface."""

import html
import json
import re
from pathlib import Path

import pytest

from gateway.broker.net.control import CommandError
from gateway.common.settings.table import TABLE
from gateway.web.edit import diff, meant
from gateway.web.everyday_settings import plain
from tests.support.process.web_user import Seen
from tests.unit.gateway.web.rig import Rig

FILE = "# Ours.\n[mqtt]\nmax_inflight = 40 # as it must be\n"
NAME = "set.mqtt.max_inflight"


def hidden(text: str, name: str) -> str:
    found = re.search(f'name="{name}" value="([^"]*)"', text)
    assert found is not None, text
    return html.unescape(found[1])


async def test_every_setting_shows_its_active_value(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        said = await rig.get("/settings")
    for name in TABLE:
        assert f"<code>{name}</code>" in said.text
    assert re.search(r'name="set\.mqtt\.max_inflight" value="40"', said.text)
    assert "default 32" in said.text


async def test_settings_change_is_shown_for_review_before_it_is_saved(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        review = await rig.post("/settings/review", form={NAME: "50", "set.mqtt.upgrade_qos": "false"})
        assert review.status == 200
        assert '<li class="add">+max_inflight = 50 # as it must be</li>' in review.text
        assert '<li class="del">-max_inflight = 40 # as it must be</li>' in review.text
        assert "upgrade_qos" not in review.text
        assert rig.config.read_text() == FILE
        form = {name: hidden(review.text, name) for name in ("changes", "base")}
        saved = await rig.post("/settings/save", form=form)
        assert "The changes are active." in saved.text
        assert rig.config.read_text() == FILE.replace("40", "50")
        assert {"cmd": "reload"} in rig.asked
        assert 'config.change set={"mqtt.max_inflight": 50} by a local browser' in rig.text.getvalue()


async def test_restart_requirement_is_shown(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        rig.answers["reload"] = ["durability"]
        review = await rig.post("/settings/review", form={"set.durability": '"os"'})
        form = {name: hidden(review.text, name) for name in ("changes", "base")}
        assert "Restart needed for <code>durability</code>" in (await rig.post("/settings/save", form=form)).text


async def test_broker_refusal_is_shown(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        rig.answers["reload"] = CommandError("tls.cert: gone; everything stays as it was")
        review = await rig.post("/settings/review", form={NAME: "50"})
        form = {name: hidden(review.text, name) for name in ("changes", "base")}
        assert (
            "The broker could not apply the change: tls.cert: gone"
            in (await rig.post("/settings/save", form=form)).text
        )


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


async def test_config_file_changed_by_another_process_is_not_overwritten(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        review = await rig.post("/settings/review", form={NAME: "50"})
        form = {name: hidden(review.text, name) for name in ("changes", "base")}
        other = FILE + "max_topic_alias = 3\n"
        rig.config.write_text(other)
        said = await rig.post("/settings/save", form=form)
        assert said.status == 409
        assert "changed by somebody else" in said.text
        assert f'name="{NAME}" value="50"' in said.text
        assert rig.config.read_text() == other


async def test_old_page_changes_only_what_was_typed_into_it(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        old = Seen(200, (await rig.get("/settings")).text).fields
        del old["token"]
        rig.config.write_text(FILE + 'max_topic_alias = 3\n[[source]]\nname = "new"\ntopic = "new/#"\n')
        refused = Seen(422, (await rig.post("/settings/review", form=old | {NAME: "many"})).text).fields
        del refused["token"]
        assert (refused[NAME], refused["set.mqtt.max_topic_alias"]) == ("many", "3")
        for page in (old, refused):
            review = (await rig.post("/settings/review", form=page | {NAME: "50"})).text
            assert json.loads(hidden(review, "changes")) == {"mqtt.max_inflight": "50"}
            assert "after you opened" not in review
        review = (await rig.post("/settings/review", form=old | {"set.mqtt.max_topic_alias": "4"})).text
        assert "<code>mqtt.max_topic_alias</code> was changed after you opened the page" in review


async def test_a_form_that_was_tampered_with_changes_nothing(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        review = await rig.post("/settings/review", form={NAME: "50"})
        base = hidden(review.text, "base")
        assert (await rig.post("/settings/save", form={"changes": "[" * 9999, "base": base})).status == 422
        wrongs: list[object] = [[], 5, {"nothing": "5"}, {"mqtt.max_inflight": 5}, {"mqtt.max_inflight": "x"}]
        for wrong in wrongs:
            changes = json.dumps(wrong)
            said = await rig.post("/settings/save", form={"changes": changes, "base": base})
            assert said.status in (409, 422), changes
        assert rig.config.read_text() == FILE


async def test_settings_are_read_only_without_a_config_file(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        page = await rig.get("/settings")
        assert "forebay run --config FILE" in page.text
        assert "Review changes" not in page.text
        said = await rig.post("/settings/review", form={NAME: "50"})
        assert said.status == 422


async def test_command_line_overrides_are_shown(tmp_path: Path) -> None:
    async with Rig(tmp_path, "mqtt.max_inflight=60", config=FILE) as rig:
        review = await rig.post("/settings/review", form={NAME: "50"})
        assert "<code>mqtt.max_inflight</code> will stay as it is" in review.text


async def test_config_file_that_became_invalid_is_reported(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        rig.config.write_text("nothing = 1\n")
        assert "unknown key" in (await rig.get("/settings")).text


def test_diff_marks_unchanged_deleted_and_added_lines() -> None:
    assert diff("a\nb\n", "a\nc\n")[1:] == [
        {"kind": "same", "text": " a"},
        {"kind": "del", "text": "-b"},
        {"kind": "add", "text": "+c"},
    ]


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
        review = await rig.post("/settings/review", form={"set.uplink": "[]", NAME: "50"})
        assert review.status == 200
        assert "s3cret" not in review.text
        assert list(json.loads(hidden(review.text, "changes"))) == ["mqtt.max_inflight"]
        assert "s3cret" not in str(diff("a\npassword = 's3cret'\n", "b\npassword = 's3cret'\n"))


async def test_text_needs_no_quotes_but_half_a_pair_is_refused(tmp_path):
    async with Rig(tmp_path, config=FILE) as rig:
        plain = await rig.post("/settings/review", form={"set.primary_host.id": " scada\n"})
        assert 'id = "scada"' in html.unescape(plain.text) and "will stay as it is" not in plain.text
        assert (await rig.post("/settings/review", form={"set.primary_host.id": '"scada'})).status == 422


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
    saved = kind.parse(meant({name: typed})[name])
    assert saved == kind.parse(value) and plain(kind.show(saved)) == typed
