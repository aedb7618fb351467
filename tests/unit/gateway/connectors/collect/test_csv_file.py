"""A collector's CSV output: one row per value, and recovery after a crash."""

import csv
from pathlib import Path

import pytest

from gateway.connectors.collect import csv_file
from gateway.connectors.collect.files import FileError, Row, file_at
from gateway.connectors.collect.output import AppendFile
from gateway.connectors.collect.value_table import ValueTable, entry_of
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload
from sparkplug.payload import encode

T = 1_767_225_600_000


def spb(kind: str, number: int, *metrics: Metric, user: tuple = ()) -> Row:
    payload = encode(Payload(timestamp=T + number, seq=0, metrics=list(metrics)), with_datatypes=kind != "NDATA")
    return Row(
        f"spBv1.0/g/{kind}/e", payload, 1, False, T + 9000, {"user": user}, f"{number}/1", T + 500, "synchronised"
    )


def birth(number: int, first: str = "temp", user: tuple = ()) -> Row:
    metrics = (
        Metric(first, alias=1, datatype=DataType.Int32, value=0),
        Metric("=name", alias=2, datatype=DataType.String, value=""),
    )
    return spb("NBIRTH", number, *metrics, user=user)


def data(number: int) -> Row:
    metrics = (
        Metric(alias=1, datatype=DataType.Int32, value=-number),
        Metric(alias=2, datatype=DataType.String, value='=a,"b"\r\nc', timestamp=T + 100),
    )
    return spb("NDATA", number, *metrics)


def write(path: Path, *rows: Row) -> list[dict[str, str]]:
    file = file_at(path)
    try:
        file.open()
        file.write(rows)
    finally:
        file.close()
    with path.open(newline="", encoding="utf-8") as text:
        return list(csv.DictReader(text))


def test_each_value_has_a_row_with_its_name_and_time(tmp_path: Path) -> None:
    plain = Row("line/t", b"-21.5", 1, False, T + 9000, {}, "", T + 7, "unsynchronised")
    binary = Row("line/b", b"\xff", 1, False, T + 9000, {})
    rows = write(tmp_path / "m.csv", plain, binary, birth(1), data(2))
    assert [(row["time"][17:], row["metric"], row["value"]) for row in rows] == [
        ("00.007Z", "", "-21.5"),
        ("09.000Z", "", "/w=="),
        ("00.001Z", "temp", "0"),
        ("00.001Z", "'=name", ""),
        ("00.002Z", "temp", "-2"),
        ("00.100Z", "'=name", '\'=a,"b"\r\nc'),
    ]
    assert [(row["arrived"][17:], row["clock"]) for row in rows[:2]] == [("00.007Z", "unsynchronised"), ("", "")]


def test_sparkplug_without_a_birth_is_kept(tmp_path: Path) -> None:
    command = spb("NCMD", 3, Metric("Node Control/Rebirth", datatype=DataType.Boolean, value=True))
    unnamed, named, death = write(tmp_path / "m.csv", data(2), command, spb("NDEATH", 4))
    assert (unnamed["datatype"], unnamed["note"]) == ("Bytes", "not decoded: no known birth defines its metrics")
    assert (named["metric"], named["value"], death["note"]) == ("Node Control/Rebirth", "true", "death")


def test_repeated_birth_names_the_data_and_adds_no_rows(tmp_path: Path) -> None:
    repeated = birth(1, user=(("forebay-late", "1"), ("forebay-repeated", "1")))
    rows = write(tmp_path / "m.csv", repeated, data(2))
    assert [(row["metric"], row["historical"]) for row in rows] == [("temp", "false"), ("'=name", "false")]


def test_plain_message_that_claims_to_be_repeated_is_written(tmp_path: Path) -> None:
    (row,) = write(tmp_path / "m.csv", Row("t", b"1", 1, False, T, {"user": [["forebay-repeated", "1"]]}))
    assert row["value"] == "1"


@pytest.mark.parametrize("tail", [1 << 20, 700])
def test_redelivery_completes_a_file_that_was_cut_anywhere(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, tail: int
) -> None:
    monkeypatch.setattr(csv_file, "TAIL_BYTES", tail)
    monkeypatch.setattr("os.fsync", lambda _: None)
    path, old = tmp_path / "m.csv", [Row("t", b'"\n' * 300, 1, False, T, {})] if tail == 700 else []
    write(path, *old)
    start = path.stat().st_size if old else 0
    write(path, birth(1), data(2))
    whole = path.read_bytes()
    for size in range(start + 200 * len(old), len(whole) + 1, 3):
        path.write_bytes(whole[:size])
        write(path, birth(1), data(2))
        assert path.read_bytes() == whole, size


def test_retry_keeps_the_names_from_before_a_rebirth(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_: object) -> None:
        raise FileError("full")

    file, batch = file_at(tmp_path / "m.csv"), [data(2), birth(3, "other")]
    file.open()
    file.write([birth(1)])
    with monkeypatch.context() as patch:
        patch.setattr(AppendFile, "append", full)
        with pytest.raises(FileError):
            file.write(batch)
    assert file.write(batch) == 2
    file.close()
    assert [row["metric"] for row in write(tmp_path / "m.csv") if row["value"] == "-2"] == ["temp"]


@pytest.mark.parametrize("edit", [lambda text: b"a,b\r\n1,2", lambda text: text.replace(b"temp", b'te"mp', 1)])
def test_foreign_or_edited_file_is_refused_and_unchanged(tmp_path: Path, edit) -> None:
    path = tmp_path / "m.csv"
    write(path, birth(1), birth(2))
    path.write_bytes(content := edit(path.read_bytes()))
    with pytest.raises(FileError, match="expected"):
        write(path)
    assert path.read_bytes() == content


@pytest.mark.parametrize(("kind", "unread"), [("NDATA", 1), ("NCMD", 0)])
def test_sparkplug_data_that_cannot_be_decoded_counts_as_unread(kind, unread):
    table = ValueTable(None)
    table.values(entry_of(spb(kind, 1, Metric(None, alias=9, datatype=DataType.Int32, value=1))))
    assert table.unread == unread
