"""Random changes of every kind: each preview equals its record, and undoing them all restores the settings."""

import os
import random
import tomllib

import pytest

from gateway.common.auth.passwords import AuthError
from gateway.common.changes.snapshot import values_of
from gateway.common.errors import RefusedError, UsageError
from gateway.common.settings.groups.source_tags import SourceTag, write_source_tags
from gateway.common.settings.plc.tag_table import Tag, read_table, write_table
from gateway.common.settings.table import SettingsError, load
from gateway.manage.gateway import Gateway
from gateway.manage.operations import (
    changes,
    collectors,
    config,
    inputs,
    mappings,
    outputs,
    source_changes,
    sources,
    uplinks,
)
from tests.unit.gateway.manage.prepared import prepared

SEED = int(os.environ.get("FOREBAY_SEED", "0"))
NAMES = ("a", "b", "c")
START = "bridge.enabled = true\n[mqtt]\nmax_inflight = 9  # ours\n"


def run(gateway, operation, arguments):
    fresh = Gateway(gateway.sources, gateway.caller, gateway.warn)
    fresh.ask = gateway.ask
    operation.run(fresh, arguments)
    return fresh.draft.change


def attempt(gateway, operation, arguments):
    try:
        return run(gateway, operation, arguments)
    except (UsageError, RefusedError, SettingsError, AuthError) as error:
        return error


def edited_tags(chance, tags):
    """Add, remove, rename, rescale and move some tags."""
    tags = [tag for tag in tags if chance.random() > 0.2]
    for number in chance.sample(range(1, 30), 2):
        if all(tag.address != str(40000 + number) for tag in tags):
            tags.insert(chance.randint(0, len(tags)), Tag(f"T{chance.random()}", str(40000 + number), type="int16"))
    for at, tag in enumerate(tags):
        cell = chance.choice([{}, {}, {"name": f"R{chance.random()}"}, {"scale": chance.choice(["", "2", "0.1"])}])
        tags[at] = tag._replace(**cell)
    if chance.random() < 0.3:
        chance.shuffle(tags)
    return write_table(tags)


def random_change(chance, present):
    """Return an operation with its arguments. It may be one that is refused."""
    pick = chance.choice

    def name_in(table):
        return pick([row["name"] for row in present.get(table, [])] or [table])

    def new(table):
        return f"{table[:2]}-{pick(NAMES)}"

    plc, topics = pick(present.get("input") or [{"name": "none", "tags": ""}]), [f"{pick(NAMES)}/#"]
    options = pick([{}, {"decimal_comma": True}, {"no_value": "-1", "time_zone": "UTC"}, {"no_value": "-2"}])
    fields = chance.sample(NAMES, chance.randint(0, 3))
    source_tags = write_source_tags(SourceTag(f"{field}{pick('12')}", field, pick(["", "a/x"])) for field in fields)
    secret, rule = f"secret-{chance.random()}", {"direction": "out", "filter": topics[0]}
    database = {"type": "influxdb", "url": "http://127.0.0.1:1", "database": "d", "topics": topics}
    plain = pick([("mqtt.max_inflight", 5), ("sys_interval", "3s"), ("alarms.smtp_password", secret)])
    return pick(
        [
            (config.change, {"set": {plain[0]: pick([plain[1], None])}}),
            (config.change, {"set": {"source": present.get("source", [])[::-1] or None}}),
            (config.rollback, {}),
            (
                inputs.add,
                {"input": {"name": new("input"), "address": "modbus://127.0.0.1:1", "tags": edited_tags(chance, [])}},
            ),
            *[(inputs.set_, {"name": plc["name"], "changes": {"tags": edited_tags(chance, read_table(plc["tags"]))}})]
            * 3,
            (
                inputs.set_,
                {"name": plc["name"], "changes": {"word_order": pick(["low-first", None]), "interval": "2s"}},
            ),
            (inputs.remove, {"name": plc["name"]}),
            *[(sources.add, {"name": new("source"), "topic": topics[0], "values": options})] * 2,
            (sources.set_, {"name": name_in("source"), "values": options}),
            (sources.set_, {"name": name_in("source"), "tags": source_tags}),
            (sources.remove, {"name": name_in("source")}),
            (source_changes.rename, {"name": name_in("source"), "to": new("source")}),
            (source_changes.retire, {"name": name_in("source")}),
            (outputs.add, {"output": {"name": new("output"), "user": "u", "password": secret} | database}),
            (outputs.set_, {"name": name_in("output"), "changes": pick([{"topics": topics}, {"password": secret}])}),
            (outputs.remove, {"name": name_in("output")}),
            (collectors.add, {"product": "other", "name": new("collector"), "topics": topics}),
            (collectors.set_, {"name": name_in("collector"), "topics": topics, "max_inflight": pick([0, 7])}),
            (collectors.remove, {"name": name_in("collector")}),
            (uplinks.add, {"uplink": {"name": new("uplink"), "addresses": ["mqtt://127.0.0.1:1"], "rules": [rule]}}),
            (uplinks.set_, {"name": name_in("uplink"), "uplink": {"rules": [rule], "user": "u", "password": secret}}),
            (uplinks.remove, {"name": name_in("uplink")}),
            (
                mappings.add,
                {"mapping": {"name": new("mapping"), "topic": topics[0], "group": "g", "node": pick(NAMES)}},
            ),
            (mappings.set_, {"name": name_in("mapping"), "mapping": {"types": pick([None, {"t": "Double"}])}}),
            (mappings.remove, {"name": name_in("mapping")}),
            (changes.undo, {"number": chance.randint(1, 20)}),
        ]
    )


def without_secrets(values):
    """A secret that no kept version of the file has any more cannot return, and the undo says so."""
    if isinstance(values, dict):
        return {key: without_secrets(value) for key, value in values.items() if not key.endswith("password")}
    return [without_secrets(value) for value in values] if isinstance(values, list) else values


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(SEED, SEED + 4))
def test_previews_equal_records_and_undoing_all_restores_the_settings(tmp_path, seed):
    chance = random.Random(seed)
    gateway = prepared(tmp_path, START, source_retire={"waiting": []})
    path, made = gateway.settings_file, []
    while len(made) < 30:
        text = path.read_text()
        operation, arguments = random_change(chance, tomllib.loads(text))
        preview = attempt(gateway, operation, arguments | {"dry_run": True})
        if isinstance(preview, Exception):
            assert "in place" not in str(preview)
            continue
        assert path.read_text() == text
        change = run(gateway, operation, arguments | {"if_digest": preview["digest"] if preview else ""})
        if preview is None:
            assert change is None and values_of(path.read_text()) == values_of(text)
            continue
        record = changes.show.run(gateway, {"number": change["number"]})
        for key in ("lines", "effects", "differences", "lasting", "not_returned", "digest"):
            assert preview[key] == change[key] == record[key]
        made.append((change["number"], values_of(text)))
    assert "secret-" not in "".join(record.read_text() for record in tmp_path.glob("changes/*"))

    has_lost_secret = False
    for number, before in reversed(made):
        undo = attempt(gateway, changes.undo, {"number": number})
        assert not isinstance(undo, Exception), undo
        has_lost_secret |= any("password cannot return" in line for line in undo["not_returned"])
        present = values_of(path.read_text())
        assert without_secrets(present) == without_secrets(before) if has_lost_secret else present == before
        load(gateway.sources)
    assert without_secrets(values_of(path.read_text())) == values_of(f'data_dir = "{tmp_path}"\n{START}')
