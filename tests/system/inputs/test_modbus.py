"""The Modbus input against libmodbus."""

import json
import re

NUMBERS = {
    "int16": (0, -1234),
    "uint16": (1, 65000),
    "int32": (2, -123456789),
    "uint32": (4, 4000000000),
    "float32": (6, 21.3),
    "int64": (8, -1234567890123456789),
    "uint64": (12, 18000000000000000001),
    "float64": (16, -1234.5678),
}


def latest(plant):
    return {one["name"]: one["value"] if one["quality"] else "bad" for one in plant.received()}


def test_each_table_type_and_word_order_reaches_the_historian_and_only_reads_are_sent(plant, modbus):
    rows = ["Name;Address;Type;Word order;Scale;Offset;Unit"]
    rows += [f"{kind};{40001 + at};{kind}" for kind, (at, _) in NUMBERS.items()]
    rows += [f"low {kind};holding:{20 + at};{kind};low-first" for kind, (at, _) in NUMBERS.items()]
    rows += ["text;40041;string:8", "bit;40002.3", "coil;00004", "switch;10005", "off;discrete:0"]
    rows += ["oven;30008;int16;;0,1;-1;°C", "before;40050", "missing;40051", "after;40052", "beyond;input:100"]
    (plant.folder / "tags.csv").write_bytes("\r\n".join(rows).encode("utf-8-sig"))
    added = plant.run(f"input add plc {modbus.address} --tags tags.csv")
    first_row = added.out.partition(" quality ")[2].splitlines()[1]
    assert "illegal address (exception 2)" in first_row
    expected = {name: value for kind, (_, value) in NUMBERS.items() for name in (kind, f"low {kind}")}
    expected |= {"text": "Oven 1", "bit": True, "coil": True, "switch": True, "off": False, "oven": 20.5}
    expected |= {"before": 49, "missing": "bad", "after": 51, "beyond": "bad"}
    plant.until(plant.received, "values arrive")
    assert latest(plant) == expected
    tested = plant.run("input test plc --json", 1)
    assert {
        one["name"]: "bad" if one["error"] else one["value"] for one in json.loads(tested.out)["values"]
    } == expected
    plant.until(lambda: plant.reasons() == ["input_tags_failing"], "the input reports its bad tags")

    plant.run("input set plc --remove-tag missing --remove-tag beyond --interval 200ms")
    plant.until(lambda: not plant.reasons(), "health is ok")
    plant.run(f"collect inputs/# --values --into values.csv --count 1 --port {plant.broker.port}", config=False)
    assert re.search(r"inputs/plc,.*oven,20.5,.*°C", (plant.folder / "values.csv").read_text())
    assert set(modbus.log().split()) == {"1", "2", "3", "4"}
    assert plant.json("doctor")["counts"]["warning"] == 0


def test_an_edit_ends_the_removed_tags_and_is_no_lost_connection(plant, modbus):
    plant.run(f"input add plc {modbus.address} --tag stays=40002 --tag goes=40003,unit=bar")
    plant.until(plant.received, "values arrive")
    plant.run("input set plc --remove-tag goes --tag comes=40002")
    plant.until(lambda: latest(plant) == {"stays": 65000, "goes": "bad", "comes": 65000}, "the series ends")
    *earlier, end = [value for value in plant.received() if value["name"] == "goes"]
    assert all(value["quality"] and value["timestamp"] < end["timestamp"] for value in earlier)
    assert (end["value"], end["unit"]) == (None, "bar")
    assert [row for row in plant.json("report")["interruptions"] if row["cause"] == "connection"] == []

    plant.run("source retire plc --yes")
    plant.until(lambda: set(latest(plant).values()) == {"bad"}, "all series end")
    assert len([value for value in plant.received() if not value["quality"]]) == 3


def test_a_silent_unit_and_an_unreachable_one_cost_only_their_own_tags(plant, modbus):
    tags = "--tag a=40050 --tag b=40050,unit_id=2 --tag c=40050,unit_id=3"
    out = plant.run(f"input add plc {modbus.address} --timeout 2 {tags}").out
    assert "no answer" in out and "does not answer the gateway" in out
    plant.until(plant.received, "values arrive")
    assert latest(plant) == {"a": 49, "b": "bad", "c": "bad"}
    plant.run(f"input add other {modbus.address} --tag a=40050")
    assert "disconnected client 'input:plc'" not in plant.broker.log(), "a reload must not interrupt an input"
    assert (
        "check the unit id" in plant.run(f"input test {modbus.address} --timeout 0.2 --unit-id 2 --tag a=40001", 1).err
    )


def test_a_slow_device_a_restart_and_a_hung_input_are_interruptions(plant, modbus):
    def causes():
        return {one["cause"] for one in plant.json("report --source input:plc")["interruptions"]}

    plant.run(f"input add plc {modbus.address} --interval 200ms --timeout 2 --tag polls=40100")
    plant.run(f"input add other {modbus.address} --tag a=40050")
    modbus.delay(700)
    plant.until(lambda: "missed_polls" in causes(), "the report has the missed polls")
    modbus.delay(2500)  # its late answers must not pass for later ones
    plant.until(lambda: latest(plant).get("polls") == "bad", "the historian learns of the failure")
    modbus.delay(0)
    plant.reaches("connected")
    modbus.kill9()
    for name in ("plc", "other"):
        plant.reaches("disconnected", name)
    assert plant.reasons() == ["input_offline"] * 2
    assert any(one["ongoing"] for one in plant.json("report --source input:plc")["interruptions"])
    plant.until(lambda: latest(plant) == {"polls": "bad", "a": "bad"}, "both inputs publish bad values")
    modbus.start()
    for name in ("plc", "other"):
        plant.reaches("connected", name)
    assert plant.reasons() == []
    assert "connection" in causes()
    plant.run("input remove other")
    assert [row["name"] for row in plant.json("input list")] == ["plc"]
    assert plant.run("report --source input:plc --until 2s").code == 0

    def interrupted():
        return [one["source"] for one in plant.json("report")["interruptions"] if one["ongoing"]]

    plant.until(lambda: not (plant.broker.data_dir / "inputs/other.sock").exists(), "the removed input has ended")
    plant.until(lambda: not interrupted(), "a removed input is not awaited")
