"""A destination has the same effective settings, whoever has written its row."""

import dataclasses
from typing import NamedTuple

import pytest

from gateway.appliance.provisioning.effects import Places
from gateway.broker.core.outbound.permissions import rule_of
from gateway.broker.server.realms import UserFiles
from gateway.common.auth.passwords import Passwords
from gateway.common.settings.table import SettingsOrigins, load
from gateway.manage.gateway import Caller, Gateway
from gateway.manage.operations import collectors, outputs, uplinks
from tests.unit.gateway.appliance.provisioning.booting import start
from tests.unit.gateway.web.forms.scripted import Site

BROKER, INFLUXDB, POSTGRESQL = "mqtt://10.0.0.9:1883", "http://10.0.0.9:8086", "postgresql://ann@10.0.0.9/plant"
RULES = 'rules = [{ direction = "out", filter = "line/#" }]'
OPERATIONS = {"collector": collectors.add, "output": outputs.add, "uplink": uplinks.add}


class Destination(NamedTuple):
    table: str
    command: str
    typed: dict  # into the form
    row: str  # by hand, and in the setup file


def collector(product, topic="line/#", option="", payloads="off", key=""):
    typed = {"product": product, "topics": topic} | ({"payloads": payloads} if payloads else {})
    row = f'product = "{product}"\ntopics = ["{topic}"]\n{key}'
    return Destination("collector", f"{product} d --topic {topic} {option}", typed, row)


def output(kind, url, database=""):
    typed = {"type": kind, "url": url, "topics": "line/#", "database": database}
    row = f'type = "{kind}"\nurl = "{url}"\ntopics = ["line/#"]\n' + (database and f'database = "{database}"')
    return Destination(
        "output", f"{kind} d {url} --topic line/# " + (database and f"--database {database}"), typed, row
    )


def uplink(preset=""):
    typed = {"addresses": BROKER, "out": "line/#", "preset": preset}
    row = f'addresses = ["{BROKER}"]\n{RULES}\npreset = "{preset}"'
    return Destination("uplink", f"d {BROKER} --out line/# " + (preset and f"--preset {preset}"), typed, row)


DESTINATIONS = {
    "telegraf": collector("telegraf", payloads=""),
    "telegraf with times": collector("telegraf", option="--timestamp", payloads="payload", key='timestamp = "payload"'),
    "node-red": collector("node-red"),
    "redpanda": collector("redpanda"),
    "factry": collector("factry", "spBv1.0/#", "--accept-undated", key="accept_undated = true"),
    "ignition": collector("ignition", "spBv1.0/#"),
    "other": collector("other"),
    "other with values": collector("other", "#", "--values", "values", "values = true"),
    "shared subscription": collector("other", "$share/g/line/#"),
    "postgresql": output("postgresql", POSTGRESQL),
    "influxdb": output("influxdb", INFLUXDB, "plant"),
    "uplink": uplink(),
    "aws": uplink("aws-iot"),
}


def effective(file, table):
    """Return the row, and what the core is told of its queue."""
    settings = load(SettingsOrigins(file), {})
    (row,) = getattr(settings, table)
    if table == "uplink":
        return row
    limits = settings.limits()
    (declared,) = limits.declared
    client_type = rule_of(limits, declared.client_id, declared.user)._replace(client_id="")
    return row, declared, client_type


def new_file(folder, text=""):
    folder.mkdir()
    file = folder / "forebay.toml"
    file.write_text(f'data_dir = "{folder}/data"\n{text}')
    return file


@pytest.mark.parametrize("name", DESTINATIONS)
async def test_command_form_setup_file_and_hand_give_the_same_destination(forebay, tmp_path, name):
    table, command, typed, row = DESTINATIONS[name]
    written = f'[[{table}]]\nname = "d"\n{row}\n'
    by_hand = effective(new_file(tmp_path / "hand", written), table)

    file = new_file(tmp_path / "command")
    done = forebay(table, "add", *command.split(), "-c", str(file))
    assert done.code == 0, done.err
    assert effective(file, table) == by_hand

    file, site = new_file(tmp_path / "form"), Site()
    await site.open(f"/{table}s/add", typed | {"name": "d"})
    (arguments,) = site.calls(OPERATIONS[table])
    OPERATIONS[table].function(Gateway(SettingsOrigins(file), Caller("ann", "admin"), print), **arguments)
    assert effective(file, table) == by_hand

    places = Places(*(tmp_path / name for name in ("fat", "own", "etc/forebay.toml", "data")), ports=lambda: ["eth0"])
    for folder in (places.fat, places.own, places.data):
        folder.mkdir()
    (places.own / "machine-id").write_text("0123456789abcdef" * 2)
    password = 'password = "12345678"\n' if table == "collector" else ""
    assert start(places, written + password).errors == []
    assert effective(places.settings, table) == by_hand


@pytest.mark.parametrize("topic", ["line/#", "line/# out", "line/# out 0", "line/# out 1"])
def test_imported_bridge_queues_and_catches_up_like_any_uplink(forebay, tmp_path, topic):
    conf, file = tmp_path / "mosquitto.conf", tmp_path / "imported.toml"
    conf.write_text(f"connection d\naddress 10.0.0.9:1883\ntopic {topic}\n")
    assert forebay("config", "import", "mosquitto", str(conf), "--out", str(file)).code == 0
    by_hand = effective(new_file(tmp_path / "hand", f'[[uplink]]\nname = "d"\n{uplink().row}'), "uplink")
    # The remote broker knows the bridge by these.
    of_mosquitto = ("client_id", "version", "has_version", "may_fall_back", "heartbeat_ms", "status_topics")
    imported = dataclasses.replace(effective(file, "uplink"), **{key: getattr(by_hand, key) for key in of_mosquitto})
    assert imported == by_hand
    assert (by_hand.queue_qos0, by_hand.catch_up, by_hand.rules[0].qos) == (True, "paced", 1)


@pytest.mark.parametrize(
    ("name", "key"),
    [
        ("other", "queue_qos0"),
        ("other", "keep_queue"),
        ("other", "by_login"),
        ("telegraf", "values"),
        ("telegraf", "exact_times"),
        ("uplink", "queue_qos0"),
        ("postgresql", "partitioned"),
        ("influxdb", "gateway_tag"),
        ("influxdb", "gzip"),
    ],
)
def test_default_is_on_and_an_opt_out_is_stored(forebay, tmp_path, name, key):
    table, command, _, _ = DESTINATIONS[name]
    file, opt_out = new_file(tmp_path / "site"), "--no-" + key.replace("_", "-")

    def after(*words):
        assert forebay(table, *words, "-c", str(file)).code == 0
        return bool(getattr(getattr(load(SettingsOrigins(file), {}), table)[0], key))

    assert not after("add", *command.split(), opt_out)
    assert f"{key} = false" in file.read_text()
    assert after("set", "d", opt_out.replace("no-", "", 1))
    assert not after("set", "d", opt_out)


@pytest.mark.parametrize(
    ("users", "settings", "key", "is_kept"),
    [
        (["admin"], "", "", False),
        (["admin"], 'listen = ["0.0.0.0:1883"]\nallow_anonymous = true', "", False),
        (["admin"], 'listen = ["0.0.0.0:1883"]', "", True),
        (["admin"], "", "keep_queue = true", True),
        (["admin", "d"], "", "", True),
        ([], "", "", True),
    ],
)
def test_kept_queue_does_not_lock_out_a_collector_that_may_have_no_login(tmp_path, users, settings, key, is_kept):
    file = new_file(tmp_path / "site", f'{settings}\n[[collector]]\nname = "d"\ntopics = ["#"]\n{key}')
    loaded = load(SettingsOrigins(file), {})
    loaded.data_dir.mkdir()
    for user in users:
        Passwords(loaded.passwords).add(user, b"12345678")
    limits = loaded.limits()
    UserFiles(loaded, lambda *_: False).fill(limits, loaded)
    assert (limits.declared[0].keep_queue, limits.declared[0].queue_qos0) == (is_kept, True)
