"""The export of a stopped gateway."""

import csv

import pytest

from gateway.broker.store.db.connection import DATABASE
from gateway.common.errors import RefusedError
from gateway.common.util.safe_csv import utc_text
from gateway.manage.operations.history_export import export, notes_in
from tests.support.history_files import HOUR, T0, write_history
from tests.support.sparkplug.messages import metric, nbirth
from tests.unit.gateway.broker.store.small_log import small_log
from tests.unit.gateway.manage.export_settings import BY_ARRIVAL, OUTPUT
from tests.unit.gateway.manage.prepared import prepared


def test_export_has_late_values_and_tells_of_a_crash(tmp_path):
    write_history(tmp_path, [[("a", b'{"timestamp":%d,"heat":7}' % T0, T0 + HOUR)], [("b", b"1", T0)]], is_running=True)
    gateway = prepared(tmp_path)
    with small_log(tmp_path / DATABASE):
        text = b"".join(export.function(gateway, str(T0), str(T0 + 9), format="csv").chunks)
    assert b"heat" in text and notes_in(text)
    assert "did not stop cleanly" in gateway.warnings[-1]


@pytest.mark.parametrize("format", ["csv", "jsonl"])
def test_each_value_is_in_the_export_of_one_shift(tmp_path, format):
    def sample(time):
        return b'{"timestamp":%d,"strokes":1}' % time

    change = T0 + HOUR
    buffer = b"[%s,%s]" % (sample(change - 1000), sample(change))
    messages = [("a", sample(T0), change + 5), ("b", buffer, change + 6), ("c", b'{"strokes":1}', change + 7)]
    write_history(tmp_path, [messages])
    gateway = prepared(tmp_path)

    def count(since, until):
        text = b"".join(export.function(gateway, utc_text(since), utc_text(until), format=format).chunks)
        return len(text.splitlines()) - (format == "csv")

    with small_log(tmp_path / DATABASE):
        assert (count(T0, change), count(change, change + HOUR)) == (2, 2)


def test_buffer_that_came_twice_is_exported_once(tmp_path):
    buffer = b'[{"timestamp":%d,"strokes":1},{"timestamp":%d,"strokes":1}]' % (T0, T0 + 1000)
    write_history(tmp_path, [[("press", buffer, T0 + 5000), ("press", buffer, T0 + 9000)]])
    gateway = prepared(tmp_path)
    with small_log(tmp_path / DATABASE):
        text = b"".join(export.function(gateway, str(T0), str(T0 + HOUR), format="csv").chunks)
    assert [row["time"] for row in csv.DictReader(text.decode().splitlines())] == [utc_text(T0), utc_text(T0 + 1000)]


def exported_times(tmp_path, settings, topic, payload):
    write_history(tmp_path, [[(topic, payload, T0 + HOUR)]])
    gateway = prepared(tmp_path, settings)
    with small_log(tmp_path / DATABASE):
        text = b"".join(export.function(gateway, str(T0), str(T0 + HOUR + 9), format="csv").chunks)
    return {row["time"] for row in csv.DictReader(text.decode().splitlines()) if row["metric"]}


@pytest.mark.parametrize(("settings", "time"), [("", T0), (BY_ARRIVAL, T0 + HOUR)])
def test_export_dates_a_nodes_values_as_its_source_declares(tmp_path, settings, time):
    birth = nbirth(T0, metrics=[metric("speed", at=T0)])
    assert exported_times(tmp_path, settings, *birth) == {utc_text(time)}


@pytest.mark.parametrize(("options", "time"), [("", T0), ("values = {arrival_time = true}", T0 + HOUR)])
def test_export_reads_a_plain_message_with_the_options_of_its_destination(tmp_path, options, time):
    assert exported_times(tmp_path, OUTPUT + options, "oven", b'{"timestamp":%d,"heat":7}' % T0) == {utc_text(time)}


def test_a_file_for_a_browser_has_its_times_with_their_offset_and_texts_stay(tmp_path):
    write_history(tmp_path, [[("press", b'{"order":"due 2026-01-01T00:00:00.000Z"}', T0)]])
    with small_log(tmp_path / DATABASE):
        download = export.function(prepared(tmp_path), str(T0), str(T0 + 9), format="csv", zone="UTC+05:30")
        (row,) = csv.DictReader(b"".join(download.chunks).decode().splitlines())
    assert row["time"] == row["arrived"] == utc_text(T0 + 11 * HOUR // 2).replace("Z", "+05:30")
    assert row["value"] == "due 2026-01-01T00:00:00.000Z"


@pytest.mark.parametrize("format", ["csv", "jsonl"])
def test_a_period_before_the_history_gives_a_browser_a_message_and_no_file(tmp_path, format):
    write_history(tmp_path, [[("press", b"1", T0)]])
    with small_log(tmp_path / DATABASE), pytest.raises(RefusedError, match="nothing to export"):
        export.function(prepared(tmp_path), str(T0 - HOUR), str(T0 - 9), format=format, refuse_empty=True)


def test_an_empty_export_says_that_the_name_of_the_machine_is_unknown(tmp_path):
    write_history(tmp_path, [[("tele/plug2/SENSOR", b"1", T0)]])
    with small_log(tmp_path / DATABASE), pytest.raises(RefusedError, match="machine or topic has the name plug2"):
        export.function(prepared(tmp_path), str(T0), str(T0 + 9), source="plug2", refuse_empty=True)
