"""Try plausible mistakes in every setting and SD card key: the change is refused, is undone, or its cause is reported.

Each mistake is tried through the API and the SD card. Restarts are slow, so the gateway restarts only after a seeded
sample of the mistakes that were accepted or written into the file by hand. The whole campaign restarts after all
of them.
"""

import json
import os
import random
import socket
from collections import Counter
from collections.abc import Iterator

import pytest

from gateway.common.settings.file import edited
from gateway.common.settings.groups.uplink import FIELDS
from gateway.common.settings.kinds import Addresses, FilePath
from gateway.common.settings.ports import MQTT_KEYS
from gateway.common.settings.table import TABLE
from tests.support.process.harness import answers, free_port
from tests.support.process.supervised_gateway import Supervised, supervised, toml

EVERYTHING = bool(os.environ.get("SWEEP_ALL"))
SAMPLE = 2
READ_AT_START = (*MQTT_KEYS, "data_dir", "password_file", "import.mosquitto_db", "listeners.unix", "tls.cert", "realm")
ABSENT = "192.0.2.1"  # only ever bound, never connected to
CARD = {
    "hostname": ("hostname = {}", ["no spaces", 5]),
    "ssh_keys": ("ssh_keys = {}", [["id_rsa.pub"], 5]),
    **{
        f"network.{key}": (f"[network]\n{key} = {{}}", ["nonsense!", 5.5])
        for key in ("address", "interface", "gateway", "dns", "ntp", "vlan", "routes", "allow", "domains")
    },
    **{f"wifi.{key}": (f"[wifi]\n{key} = {{}}", [5.5]) for key in ("ssid", "password", "country", "hidden")},
    "user.name": ('[[user]]\npassword = "long enough"\nname = {}', ["a:b", "setup", 5]),
    "user.password": ('[[user]]\nname = "u"\npassword = {}', ["short", "", 12345678]),
    "user.role": ('[[user]]\nname = "u"\npassword = "long enough"\nrole = {}', ["root", 5]),
    "collector.name": ('[[collector]]\ntopics = ["a"]\nname = {}', ["a:b", 5]),
    "collector.topics": ('[[collector]]\nname = "c"\ntopics = {}', ["a/#", [], ["a/#/b"]]),
    **{
        f"collector.{key}": (f'[[collector]]\nname = "c"\ntopics = ["a"]\n{key} = {{}}', [5])
        for key in ("product", "password", "client_id")
    },
}


def mistakes(unit: Supervised, busy: int) -> Iterator[tuple[str, dict[str, object]]]:
    (unit.top / "notes.txt").write_text("not what is expected\n")
    files = [str(unit.top / "missing/file"), str(unit.top), str(unit.top / "notes.txt"), str(unit.data / "ca/ca.key")]
    ports = [f"127.0.0.1:{busy}", f"{ABSENT}:{free_port()}", f"127.0.0.1:{unit.https}", f"0.0.0.0:{unit.mqtt}"]
    for name, entry in TABLE.items():
        values: list[object] = [[[5]]]
        if isinstance(entry.kind, FilePath):
            values += files
        elif isinstance(entry.kind, Addresses):
            values += [[port] for port in ports if [port] != unit.settings.get(name)]
        else:
            values += [-1, "no such # value"]
        yield from ((name, {name: value}) for value in values)
    row = {"name": "up", "addresses": [f"mqtts://127.0.0.1:{free_port()}"], "user": "u"}
    row["rules"] = [{"direction": "out", "filter": "a"}]
    for key, field in FIELDS.items():
        for value in [[[5]], *(files if isinstance(field.kind, FilePath) else ())]:
            yield "uplink", {"uplink": [row | {key: value}]}
    for file in files:
        yield "realm", {"realm": [{"name": "r", "listeners": unit.settings["listen"], "password_file": file}]}


def outcome(unit: Supervised, name: str, change: dict[str, object]) -> str:
    """Restart the gateway and check that management works. Unless the gateway runs as before, management must report
    the cause.
    """
    unit.restart()
    status = unit.status(200, 503)
    if isinstance(status, str):
        return "cause named"
    if status["settings_faults"]:
        return "undone" if "was undone" in json.dumps(status["settings_faults"]) else "cause named"
    assert name not in MQTT_KEYS or len(status["listeners"]) > 2 or name == "listen", change
    assert name in MQTT_KEYS or answers(unit.mqtt, 30), change
    return "runs"


def gather(batches: list[dict], name: str, value: object) -> None:
    """Group mistakes in different settings into one restart, unless they concern listeners or users."""
    if name == "uplink":
        batches[:] = batches or [{}]
        rows = batches[0].setdefault(name, [])
        rows.append(value[0] | {"name": f"up{len(rows)}"})
    elif (batch := next((one for one in batches if name not in one), None)) is not None:
        batch[name] = value
    else:
        batches.append({name: value})


def moves_management(unit: Supervised, change: dict[str, object]) -> bool:
    """Tell whether the mistake moves management to an MQTT listener's port, where management takes precedence."""
    return change == {"http.listen_tls": [f"0.0.0.0:{unit.mqtt}"]}


@pytest.mark.timeout(7200)
@pytest.mark.parametrize("way", ["api", "card", "by hand"])
def test_each_settings_mistake_is_refused_undone_or_explained(way: str) -> None:
    counts: Counter[str] = Counter()
    batches: list[dict] = []
    with supervised() as unit, socket.create_server(("127.0.0.1", 0)) as busy:
        good, record = unit.config.read_text(), unit.config.with_name("forebay.toml.good")
        good_record, restarts = record.read_bytes(), 0
        cases = list(mistakes(unit, busy.getsockname()[1]))
        if way == "by hand":  # one value of the wrong type stands for the others
            cases = [one for one in cases if not moves_management(unit, one[1]) and -1 not in one[1].values()]
            cases = [one for one in cases if "/" in toml(one[1]) or ":" in toml(one[1]) or "listen" in one[0]]
        random.Random(1).shuffle(cases)
        cases.sort(key=lambda one: one[0] not in READ_AT_START)
        for name, change in cases if EVERYTHING else cases[: SAMPLE if way == "by hand" else 60]:
            if way == "api":
                code, said = unit.call("POST", "/settings", {"set": change})
                assert code in (200, 409, 422), (change, said)
                refused = code != 200
                if not refused and "confirm_within_s" in said and ABSENT in toml(change) and name == "http.listen_tls":
                    unit.service.wait_for(lambda: ABSENT not in unit.config.read_text(), "not reverted")
                    unit.status(200)
                    counts["undone"] += 1
                    continue
            elif way == "card":
                refused = bool(unit.provision(change))
            else:
                unit.config.write_text(edited(good, change))
                refused = False
            if refused:
                assert unit.config.read_text() == good, change
                counts["refused"] += 1
                continue
            is_alone = name in READ_AT_START or name.startswith(("listeners.", "http.", "tls."))
            if not is_alone:
                counts["restarted with others"] += 1
                gather(batches, name, change[name])
            elif EVERYTHING or restarts < SAMPLE:
                restarts += 1
                counts[outcome(unit, name, change)] += 1
            if way == "card":
                unit.provision()
            unit.config.write_text(good)
            record.write_bytes(good_record)
            if way == "api":
                if is_alone:
                    unit.restart()
                unit.service.wait_for(lambda: unit.call("POST", "/settings/reload", {})[0] == 200, "no reload")
        for batch in batches if EVERYTHING else batches[:1]:
            unit.config.write_text(edited(good, batch))
            counts[f"batch {outcome(unit, '', batch)}"] += 1
            unit.config.write_text(good)
            record.write_bytes(good_record)
        for key, (template, values) in CARD.items() if way == "card" else ():
            for value in values:
                assert unit.provision(more=template.format(toml(value))), (key, value)
                counts["refused"] += 1
        unit.restart()
        unit.status(200)
        unit.log_in()
    print(way, dict(counts))
    assert counts.total() >= SAMPLE
