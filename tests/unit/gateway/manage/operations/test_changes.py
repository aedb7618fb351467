"""The record of a change, its preview and its undo, on a stopped gateway with real files."""

import json
import socket
import tomllib

import pytest

from gateway.common.changes import records
from gateway.common.changes.wording import ROWS_STAY_DELETED
from gateway.common.control import commands
from gateway.common.errors import ForbiddenError, RefusedError, UsageError
from gateway.common.installation import audit_log
from gateway.common.settings import file
from gateway.common.settings.table import SettingsError
from gateway.manage.catalog import catalog
from gateway.manage.editing import settings_edit
from gateway.manage.editing.row_editor import SOURCES, Edit
from gateway.manage.gateway import Caller, Gateway
from gateway.manage.machines.source_directory import NO_FACTS
from gateway.manage.operations import (
    changes,
    collectors,
    config,
    inputs,
    outputs,
    source_changes,
    sources,
    uplinks,
    users,
)
from tests.support.process.harness import free_port
from tests.unit.gateway.manage.prepared import prepared, session, uplink_table

OPERATOR = Caller("the user olaf", "operator", "olaf")
TAGS = "name,address,type,scale\nA,40001,int16,0.1\nB,40002,int16,\nC,40003,int16,\n"
OVEN = f'[[input]]\nname = "oven"  # ours\naddress = "modbus://127.0.0.1:1"\ntags = """\n{TAGS}"""\n'
DATABASE = '[[output]]\nname = "db"\ntype = "influxdb"\nurl = "http://127.0.0.1:1"\ndatabase = "d"\ntopics = ["a/#"]\n'
LOGIN = 'user = "u"\npassword = "first-secret"\n'


def run(gateway, operation, caller=None, **arguments):
    """Run an operation as a new command would, and return its change."""
    fresh = Gateway(gateway.sources, caller or gateway.caller, gateway.warn)
    fresh.ask = gateway.ask
    operation.run(fresh, arguments)
    return fresh.draft.change


def listed(gateway):
    return changes.list_.run(gateway, {"count": 200})


def stored(gateway):
    return tomllib.loads(gateway.settings_file.read_text())


def set_tags(gateway, tags, **arguments):
    return run(gateway, inputs.set_, name="oven", changes={"tags": tags}, **arguments)


@pytest.mark.parametrize(
    ("keys", "lines", "effect"),
    [
        ({"tags": TAGS.replace("0.1", "0.01")}, ["oven: scale of A from 0.1 to 0.01"], "other numbers"),
        ({"tags": TAGS.replace("B,", "Fan,")}, ["oven: tag B renamed to Fan"], "other names"),
        ({"tags": "name,address,type\nC,40003,int16\n"}, ["oven: 2 tags removed: A, B"], "no longer read"),
        ({"tags": TAGS + "D,40004,int16,\n"}, ["oven: tag D added (address 40004, type int16)"], ""),
        ({"interval": "5s"}, ["oven: interval from 1s (default) to 5s"], ""),
        ({"word_order": "low-first"}, ["oven: word_order from high-first (default) to low-first"], "other numbers"),
        ({"word_order": "high-first"}, ["oven: word_order from high-first (default) to high-first"], ""),
    ],
)
def test_change_is_told_in_words_with_its_effect_on_the_data(tmp_path, keys, lines, effect):
    change = run(prepared(tmp_path, OVEN), inputs.set_, name="oven", changes=keys)
    assert change["lines"] == lines
    assert [effect in line for line in change["effects"]] == ([True] if effect else [])
    (entry,) = audit_log.entries(tmp_path, 10)
    assert (entry["change"], entry["changes"]) == (1, lines)
    assert "40003" not in entry["details"]


def test_only_topics_that_are_lost_matter(tmp_path):
    gateway = prepared(tmp_path, DATABASE)
    assert not run(gateway, outputs.set_, name="db", changes={"topics": ["#"]})["effects"]
    assert run(gateway, outputs.set_, name="db", changes={"topics": ["a/#"]})["effects"]


def test_dry_run_leaves_no_trace_and_a_stale_preview_is_refused(tmp_path):
    gateway = prepared(tmp_path, OVEN)
    preview = set_tags(gateway, "name,address\nZ,40009\n", dry_run=True)
    assert [path.name for path in tmp_path.iterdir()] == ["forebay.toml"] and stored(gateway)["input"][0][
        "tags"
    ] == TAGS
    set_tags(gateway, TAGS + "D,40004,int16,\n")
    with pytest.raises(RefusedError, match="changed since the preview"):
        set_tags(gateway, "name,address\nZ,40009\n", if_digest=preview["digest"])


def test_undo_keeps_later_changes_and_comments_and_can_be_undone(tmp_path):
    gateway = prepared(tmp_path, OVEN)
    set_tags(gateway, TAGS.replace("B,40002,int16,\n", ""))
    set_tags(gateway, TAGS.replace("B,40002,int16,\n", "").replace("0.1", "5"))
    assert run(gateway, changes.undo, number=1)["not_returned"]
    assert TAGS.replace("0.1", "5") in gateway.settings_file.read_text()
    assert "# ours" in gateway.settings_file.read_text()
    with pytest.raises(RefusedError, match="already undone, by change 3"):
        run(gateway, changes.undo, number=1)
    run(gateway, changes.undo, number=3)
    assert [change["undone_by"] for change in listed(gateway)] == [None, None, 4, None]
    assert [run(gateway, changes.undo)["undoes"] for _ in range(2)] == [2, 1]
    with pytest.raises(UsageError, match="no change to undo"):
        run(gateway, changes.undo)


def test_undo_is_refused_with_the_change_that_is_in_its_way(tmp_path):
    gateway = prepared(tmp_path, OVEN)
    for scale in ("2", "3"):
        set_tags(gateway, TAGS.replace("0.1", scale))
    with pytest.raises(RefusedError, match=r"scale of A has changed since, in change 2 \(oven: scale of A from 2 to 3"):
        run(gateway, changes.undo, number=1)
    run(gateway, inputs.remove, name="oven")
    with pytest.raises(RefusedError, match=r"in change 3 \(oven: input removed"):
        run(gateway, changes.undo, number=2)


def edited(gateway, old, new):
    """Save a change of the file's text, and return the change."""
    fresh = Gateway(gateway.sources, gateway.caller, gateway.warn)
    fresh.ask = gateway.ask
    settings_edit.save(fresh, gateway.settings_file.read_text().replace(old, new))
    return fresh.draft.change


def test_change_of_several_machines_is_undone_for_those_that_are_left(tmp_path):
    gateway = prepared(tmp_path, OVEN + OVEN.replace('"oven"', '"oven2"'))
    edited(gateway, ",0.1\n", ",7\n")
    run(gateway, inputs.remove, name="oven2")
    assert "oven2 has been removed since" in run(gateway, changes.undo, number=1)["not_returned"][-1]
    assert [(row["name"], row["tags"]) for row in stored(gateway)["input"]] == [("oven", TAGS)]


def test_change_of_several_machines_is_not_undone_in_part_after_a_rename(tmp_path):
    gateway = prepared(tmp_path, OVEN + OVEN.replace('"oven"', '"oven2"'))
    edited(gateway, ",0.1\n", ",7\n")
    edited(gateway, "oven2", "kiln")
    with pytest.raises(RefusedError, match="renamed to kiln"):
        run(gateway, changes.undo, number=1)


def test_undo_of_a_first_label_keeps_the_later_keys_of_the_machine(tmp_path):
    gateway = prepared(tmp_path, OVEN)
    run(gateway, source_changes.rename, name="oven", to="oven", label="Kiln")
    change = run(gateway, sources.set_, name="oven", working_hours="irregular")
    assert change["lines"] == ["oven: working_hours from always (default) to irregular"]
    run(gateway, changes.undo, number=1)
    assert stored(gateway)["source"] == [{"name": "oven", "input": "oven", "working_hours": "irregular"}]


SENSOR = '[[source]]\nname = "sensor"\n'
LEFT_OUT = 'tags = "address,store\\nrssi,no"\n'


@pytest.mark.parametrize(
    ("before", "after", "line", "line_of_undo"),
    [
        (
            SENSOR + 'topic = "s"\n',
            SENSOR + 'topic = "s"\nlogin = "sensor"\n' + LEFT_OUT,
            "sensor: tag rssi is no longer stored",
            "sensor: tag rssi is stored again",
        ),
        (
            SENSOR + 'topic = "s"\n',
            SENSOR + 'topic = "s"\nlogin = "shelly"\n',
            "sensor: linked to the login shelly",
            "sensor: no longer linked to the login shelly",
        ),
        (
            SENSOR + 'login = "sensor"\n',
            SENSOR + 'login = "sensor"\ntopic = "s"\nsilence = "never"\n',
            "sensor: topic from none to s",
            "sensor: topic from s to none",
        ),
        (
            OVEN,
            OVEN + '[[source]]\nname = "oven"\ninput = "oven"\nlabel = "Kiln"\n',
            "oven: label from none to Kiln",
            "oven: label from Kiln to none",
        ),
        (DATABASE, DATABASE + "paused = true\n", "db: delivery paused", "db: delivery resumed"),
    ],
)
def test_change_is_told_as_what_the_owner_has_done(tmp_path, before, after, line, line_of_undo):
    gateway = prepared(tmp_path, before)
    assert edited(gateway, before, after)["lines"] == [line]
    assert run(gateway, changes.undo)["lines"] == [line_of_undo]


def test_undo_needs_the_role_of_the_change_and_an_operator_learns_no_names(tmp_path):
    gateway = prepared(tmp_path)
    run(gateway, collectors.add, product="other", name="h", topics=["#"])
    run(gateway, config.change, set={"mqtt.max_inflight": 5})
    with pytest.raises(ForbiddenError, match="undoing change 1 requires the admin role"):
        run(gateway, changes.undo, OPERATOR, number=1)
    run(gateway, changes.undo, OPERATOR, number=2)
    seen = changes.list_.run(Gateway(gateway.sources, OPERATOR, print), {})
    assert [change["author"] for change in seen] == ["another user", "another user", "the user olaf"]
    run(gateway, changes.undo, number=1)
    assert stored(gateway).keys() <= {"data_dir", "mqtt"} and users.list_.function(gateway) == []


def test_undo_of_a_new_database_does_not_delete_its_backlog_unasked(tmp_path):
    gateway = prepared(tmp_path, session=session("x", queue_messages=7))
    run(gateway, outputs.add, output=tomllib.loads(DATABASE)["output"][0])
    with pytest.raises(RefusedError, match="queued messages"):
        run(gateway, changes.undo)
    assert "deleted queue" in run(gateway, changes.undo, discard=True)["lasting"][0]
    assert "output" not in stored(gateway)


def test_no_secret_is_recorded_and_one_returns_while_a_version_has_it(tmp_path):
    gateway = prepared(tmp_path, DATABASE + LOGIN)
    made = [
        run(gateway, outputs.set_, name="db", changes={"password": "second-secret"}),
        run(gateway, config.change, set={"alarms.slack_url": "https://hooks.invalid/third-secret"}),
        run(gateway, outputs.remove, name="db"),
    ]
    assert made[0]["lines"] == ["db: password changed"]
    written = [path.read_text() for path in (*tmp_path.glob("changes/*"), tmp_path / "audit.log")]
    assert "-secret" not in "".join(written) + json.dumps(made) and "$secret" not in json.dumps(made)
    run(gateway, changes.undo, number=3)
    assert stored(gateway)["output"][0]["password"] == "second-secret"
    for version in file.history(gateway.settings_file):
        version.unlink()
    assert "db: password cannot return" in run(gateway, changes.undo, number=1, dry_run=True)["not_returned"][0]


def test_operator_cannot_send_a_stored_password_elsewhere_by_an_undo(tmp_path):
    gateway = prepared(tmp_path, uplink_table())
    run(gateway, uplinks.set_, OPERATOR, name="hq", uplink={"addresses": ["mqtt://127.0.0.1:2"]})
    run(gateway, uplinks.set_, name="hq", uplink={"user": "u", "password": "first-secret"})
    with pytest.raises(ForbiddenError, match="another broker"):
        run(gateway, changes.undo, OPERATOR, number=1)
    run(gateway, uplinks.set_, OPERATOR, name="hq", uplink={"password": "own"})
    assert "only an admin" in run(gateway, changes.undo, OPERATOR, number=3, dry_run=True)["not_returned"][0]


def test_edit_by_hand_is_recorded_when_it_is_loaded_and_can_be_undone(tmp_path):
    gateway = prepared(tmp_path, OVEN)
    records.note_loaded(gateway.settings)
    gateway.settings_file.write_text(gateway.settings_file.read_text().replace(",0.1", ",7") + "# a comment\n")
    records.note_loaded(gateway.settings)
    (entry,) = audit_log.entries(tmp_path, 10)
    assert (entry["operation"], entry["changes"]) == ("file.edit", ["oven: scale of A from 0.1 to 7"])
    run(gateway, changes.undo)
    assert stored(gateway)["input"][0]["tags"] == TAGS


def test_rollback_takes_back_the_rename_of_a_login_and_not_the_change_before(tmp_path):
    gateway = prepared(tmp_path, OVEN, alarms={}, source_rename=4, is_saved=True)
    run(gateway, inputs.set_, name="oven", changes={"word_order": "low-first"})
    assert run(gateway, source_changes.rename, name="oven", to="ovne")["lines"] == ["oven: source renamed to ovne"]
    with pytest.raises(RefusedError, match="has changed since"):  # this broker has kept no name
        run(gateway, config.rollback)
    assert stored(gateway)["input"][0]["word_order"] == "low-first"


def test_rollback_takes_back_an_edit_by_hand_and_not_the_change_before(tmp_path):
    gateway = prepared(tmp_path)
    run(gateway, config.change, set={"mqtt.max_inflight": 5})
    before = gateway.settings_file.read_text()
    gateway.settings_file.write_text(f'sys_interval = "3s"\n{before}')
    assert run(gateway, config.rollback, OPERATOR)["lines"] == ["sys_interval: from 3s to 10s (default)"]
    assert gateway.settings_file.read_text() == before


def test_change_that_the_broker_refuses_has_no_record(tmp_path):
    answers = iter([RefusedError("no"), []])

    def reload():
        if isinstance(answer := next(answers), Exception):
            raise answer
        return answer

    gateway = prepared(tmp_path, reload=reload)
    with pytest.raises(RefusedError):
        run(gateway, config.change, set={"mqtt.max_inflight": 5})
    assert listed(gateway) == []


def test_records_are_limited_in_number_and_size(tmp_path, monkeypatch):
    gateway = prepared(tmp_path)
    monkeypatch.setattr(records, "RECORDS_MAX", 3)
    for count in range(1, 6):
        run(gateway, config.change, set={"mqtt.max_inflight": count})
    assert [change["number"] for change in listed(gateway)] == [3, 4, 5]
    monkeypatch.setattr(records, "BYTES_MAX", 1)
    run(gateway, config.change, set={"mqtt.max_inflight": 9})
    assert sorted(path.name for path in (tmp_path / "changes").iterdir()) == ["000006.json", "known.json"]


def test_damaged_or_unwritable_records_stop_no_change(tmp_path):
    gateway = prepared(tmp_path)
    (tmp_path / "changes").write_text("")
    assert run(gateway, config.change, set={"mqtt.max_inflight": 5})["number"] is None
    assert "not recorded" in gateway.warnings[0]
    (tmp_path / "changes").unlink()
    run(gateway, config.change, set={"mqtt.max_inflight": 6})
    for path in (tmp_path / "changes").iterdir():
        path.write_text("[")
    assert run(gateway, config.change, set={"mqtt.max_inflight": 7})["number"] == 2
    assert len(listed(gateway)) == 1


def test_every_operation_that_saves_has_a_dry_run():
    def names_in(function, seen):
        for name in function.__code__.co_names:
            found = function.__globals__.get(name)
            yield found
            if getattr(found, "__globals__", None) is function.__globals__ and found not in seen:
                yield from names_in(found, seen | {found})

    for operation in catalog():
        used = list(names_in(operation.function, set()))
        if operation.audited and any(one is changes.Edit or one is settings_edit.save for one in used):
            assert operation.edits, operation.name


def own_listener():
    """A rollback checks that its ports are free, and a developer's gateway may have the default port."""
    return f'listen = ["127.0.0.1:{free_port()}"]\n'


def broken_after_a_change(tmp_path, typo="sys_interval = 45s", text=""):
    """Return a new command's gateway, and the last valid text."""
    gateway = prepared(tmp_path, own_listener() + text)
    run(gateway, config.change, set={"mqtt.max_inflight": 5})
    valid = gateway.settings_file.read_text()
    gateway.settings_file.write_text(f"{typo}\n{valid}")
    return Gateway(gateway.sources, gateway.caller, gateway.warn), valid


@pytest.mark.parametrize("typo", ["sys_interval = 45s", 'sys_interval = "soon"', "sys_intervall = 1"])
def test_rollback_of_an_invalid_file_takes_back_only_the_faulty_edit(tmp_path, typo):
    gateway, valid = broken_after_a_change(tmp_path, typo)
    before = listed(gateway)
    config.rollback.run(gateway, {})
    assert gateway.settings_file.read_text() == valid
    assert len(before) == 1 and listed(gateway) == before


def test_rollback_of_an_invalid_file_keeps_an_edit_that_the_broker_has_loaded(tmp_path):
    gateway = prepared(tmp_path, own_listener() + "# by hand")
    valid = gateway.settings_file.read_text()
    records.note_loaded(gateway.settings)
    gateway.settings_file.write_text("a = 45s")
    run(gateway, config.rollback)
    assert gateway.settings_file.read_text() == valid


def test_rollback_of_an_invalid_file_knows_the_ports_of_the_running_gateway(tmp_path, monkeypatch):
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{held.getsockname()[1]}"
        gateway, valid = broken_after_a_change(tmp_path, text=f'http.listen = ["{address}"]')
        held.listen()
        ports = dict.fromkeys((*settings_edit.MANAGEMENT_KEYS, *settings_edit.MQTT_KEYS), "[]")
        answers = {"sources": {"sets": [], "options": [], "folder": str(tmp_path)}, "reload": []}
        answers["settings"] = ports | {"http.listen": f'["{address}"]'}

        def ask(self, command):
            assert self.control_socket.parent == tmp_path
            return next(answer for name, answer in answers.items() if command is getattr(commands, name))

        monkeypatch.setattr(Gateway, "ask", ask)
        assert config.rollback.run(gateway, {})["running"]
    assert gateway.settings_file.read_text() == valid


def test_invalid_file_is_named_with_the_way_out(tmp_path):
    gateway, _ = broken_after_a_change(tmp_path)
    with pytest.raises(SettingsError, match=r"forebay\.toml.*config rollback"):
        run(gateway, changes.undo, dry_run=True)
    (tmp_path / "forebay.toml.history/last-valid").unlink()
    with pytest.raises(SettingsError, match=r"forebay\.toml.*No changes can be found.*config rollback"):
        listed(gateway)
    run(gateway, config.rollback)  # to the newest version
    assert "mqtt" not in stored(gateway)


def test_undo_of_a_database_password_has_an_effect_to_ask_about(tmp_path):
    gateway = prepared(tmp_path, DATABASE + LOGIN)
    settings_edit.save(gateway, gateway.settings_file.read_text().replace("first-secret", "second-secret"))
    assert listed(gateway)[-1]["effects"] == []
    (effect,) = run(gateway, changes.undo, dry_run=True)["effects"]
    assert effect.startswith("db: The former login is not tested")


def test_edit_by_hand_needs_the_role_of_its_settings(tmp_path):
    gateway = prepared(tmp_path, OVEN)
    for old, new in (("", ""), ("0.1\n", "0.2\n"), ("data_dir", 'sys_interval = "3s"\ndata_dir')):
        gateway.settings_file.write_text(gateway.settings_file.read_text().replace(old, new))
        found = listed(gateway)
    assert [change["needs"] for change in found] == ["admin", "operator"]


def test_new_hours_of_a_labelled_plc_are_one_change(tmp_path):
    label = '[[source]]\nname = "oven"\ninput = "oven"\nlabel = "Oven 1"\n'
    text = OVEN + 'working_hours = "irregular"\n' + label
    gateway = prepared(tmp_path, text, source_facts=NO_FACTS, traffic={"rows": []}, status={"inputs": []})
    change = run(gateway, sources.set_, name="oven", working_hours="mon 06:00-14:00 UTC")
    (line,) = change["lines"]
    assert "from irregular to mon 06:00-14:00 UTC" in line


@pytest.mark.parametrize("rules", ['tags = "name,address\\nPressure,ai1"', "values = {decimal_comma = true}"])
def test_removed_source_without_a_known_value_is_asked_about(tmp_path, rules):
    gateway = prepared(tmp_path, f'[[source]]\nname = "meter"\ntopic = "m/#"\n{rules}\n')
    Edit(gateway).remove(SOURCES, "meter").save()  # as a retirement does
    (told,) = listed(gateway)[-1]["effects"]
    assert "No value of m/# is known" in told


def test_change_and_its_undo_say_that_deleted_rows_do_not_come_back(tmp_path):
    row = 'name = "db"\ntype = "postgresql"\nurl = "postgresql://127.0.0.1:1/d"\ntopics = ["a/#"]\n'
    gateway = prepared(tmp_path, f"[[output]]\n{row}{LOGIN}")
    assert run(gateway, outputs.set_, name="db", changes={"retention": "30d"})["lasting"] == [ROWS_STAY_DELETED]
    assert run(gateway, changes.undo, dry_run=True)["not_returned"] == [ROWS_STAY_DELETED]
    assert run(gateway, config.rollback, dry_run=True)["not_returned"] == [ROWS_STAY_DELETED]
    undo = run(gateway, changes.undo)
    assert (undo["not_returned"], undo["lasting"]) == ([ROWS_STAY_DELETED], [])
