"""What a replacement says of the values that are not in the series."""

import pytest

from gateway.broker.core.model.message import Message
from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.report.traffic import Run, row_of
from gateway.common.base.destinations import output_id
from gateway.common.util.times import parse_time
from gateway.manage.machines import stopped_fields
from gateway.manage.operations import inputs, replacement, sources
from tests.unit.gateway.manage.prepared import prepared

METER = '[[source]]\nname = "meter"\ntopic = "m/SN1/#"\n'
SWAPPED = parse_time("2026-01-31T06:00:10Z", 0)


def replaced(folder, monkeypatch, *topics, **change):
    runs = {topic: [Run(SWAPPED + 700, SWAPPED + 9000, 5, 0)] for topic in topics}
    old_runs = {"m/SN1/data": [Run(SWAPPED - 9000, SWAPPED - 5000, 5, 0)]}
    monkeypatch.setattr(replacement, "traffic_rows", lambda gateway: [row_of(SWAPPED // 3_600_000, old_runs | runs)])
    monkeypatch.setattr(sources, "queues_taking", lambda *_: [output_id("plantdb"), "scada"])
    return replacement.replace.run(prepared(folder, METER), {"name": "meter"} | (change or {"topic": "m/SN2/#"}))


def test_device_that_has_sent_already_needs_a_resend(tmp_path, monkeypatch):
    result = replaced(tmp_path, monkeypatch, "m/SN2/data")
    assert result["resends"] == ["forebay resend plantdb --since 2026-01-31T06:00:10Z --reread meter"]
    assert "under its own topic, m/SN2/#" in result["notes"][-1]


def test_device_that_has_not_sent_needs_no_resend(tmp_path, monkeypatch):
    result = replaced(tmp_path, monkeypatch, "m/SN3/data")
    (note,) = result["notes"]
    assert "still feeds the series from m/SN1/#" in note and not result["resends"]


def test_resend_leaves_out_what_a_spare_has_sent_before_the_swap(tmp_path, monkeypatch):
    spare = [Run(SWAPPED - 8000, SWAPPED - 7000, 5, 0), Run(SWAPPED + 700, SWAPPED + 9000, 5, 0)]
    runs = {"m/SN1/data": [Run(SWAPPED - 9000, SWAPPED - 5000, 5, 0)], "m/SN2/data": spare}
    monkeypatch.setattr(replacement, "traffic_rows", lambda gateway: [row_of(SWAPPED // 3_600_000, runs)])
    monkeypatch.setattr(sources, "queues_taking", lambda *_: [output_id("plantdb")])
    result = replacement.replace.run(prepared(tmp_path, METER), {"name": "meter", "topic": "m/SN2/#"})
    assert result["resends"] == ["forebay resend plantdb --since 2026-01-31T06:00:10Z --reread meter"]


def stored(second, field):
    message = Message(b"m/SN1/data", f'{{"{field}": 1.5}}'.encode(), 1, False)
    message.offset, message.ingested_utc = second + 1, SWAPPED + 1000 * second
    return StoredMessage(message, message.ingested_utc, "synchronised", [], [], [])


@pytest.mark.parametrize(
    ("sent", "since"),
    [
        (["ai1", "ai1", "other", "analog1", "analog1"], "06:00:11"),  # the last message of the former firmware
        (["analog1", "analog1"], "06:00:01"),  # the source's first message
        (["ai1", "other"], None),
    ],
)
def test_field_that_was_sent_already_needs_a_resend(tmp_path, monkeypatch, sent, since):
    newest_first = [stored(second, field) for second, field in enumerate(sent)][::-1]
    monkeypatch.setattr(stopped_fields, "_sampled_messages", lambda *_: newest_first)
    result = replaced(tmp_path, monkeypatch, fields={"ai1": "analog1"})
    expected = [f"forebay resend plantdb --since 2026-01-31T{since}Z --reread meter"] if since else []
    assert (result["resends"], len(result["notes"])) == (expected, len(expected))


def test_new_address_of_a_plc_needs_no_protocol(tmp_path):
    plc = '[[input]]\nname = "oven"\naddress = "modbus://127.0.0.1:5020"\ntags = "name,address\\nHeat,40001\\n"\n'
    gateway = prepared(tmp_path, plc)
    replacement.replace.run(gateway, {"name": "oven", "address": "127.0.0.1:5021"})
    assert "modbus://127.0.0.1:5021" in (tmp_path / "forebay.toml").read_text()


def plc(name, port, more=""):
    tags = 'tags = "name,address\\nEnergy,40001\\n"'
    return f'[[input]]\nname = "{name}"\naddress = "modbus://127.0.0.1:{port}"\n{tags}\n{more}\n'


@pytest.mark.parametrize("port", [1, 2])
def test_a_plc_is_reached_as_its_added_successor_was(tmp_path, port):
    old = plc("meter", 1, 'unit_id = 3\ninterval = "7s"\nword_order = "low-first"')
    gateway = prepared(tmp_path, old + plc("spare", port, "unit_id = 7"))
    usual_order = gateway.settings.input[1].word_order
    replacement.replace.run(gateway, {"name": "meter", "added": "spare"})
    [row] = gateway.settings.input
    assert (row.name, row.address.port, row.unit_id, row.interval) == ("meter", port, 7, 7000)
    assert row.word_order == usual_order


def test_the_count_of_a_plcs_tag_follows_its_new_name(tmp_path):
    counts = 'counts = [{field = "Energy", add = "5000", since = "2026-01-31T06:00:10Z"}]'
    gateway = prepared(tmp_path, plc("meter", 1, counts))
    inputs.set_.run(gateway, {"name": "meter", "changes": {"tags": "name,address\nkWh,40001\n"}})
    assert [(count.field, count.add) for count in gateway.settings.input[0].counts] == [("kWh", "5000")]


def test_shifted_fields_keep_their_own_tags_and_counts(tmp_path):
    tags = 'tags = "name,address,scale\\nHeat,ch1,0.1\\nEnergy,ch2,2"\n'
    counts = 'counts = [{field = "ch2", add = "5000", since = "2026-01-31T06:00:10Z", topic = "m/SN1/data"}]'
    gateway = prepared(tmp_path, METER + tags + counts)
    replacement.replace.run(gateway, {"name": "meter", "fields": {"ch1": "ch2", "ch2": "ch3"}})
    [rule] = gateway.settings.source
    assert {tag.address: tag.name for tag in rule.tags} == {"ch1": "Heat", "ch2": "Heat", "ch3": "Energy"}
    assert [count.field for count in rule.counts] == ["ch3"]
