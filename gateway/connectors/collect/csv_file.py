"""The CSV output of a collector."""

import csv
import re
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Final, final

from gateway.connectors.collect.csv_rows import COLUMNS, HEADER, lines_of
from gateway.connectors.collect.output import REMEMBERED, TAIL_BYTES, AppendFile, FileError, Row
from gateway.connectors.collect.value_table import BatchValues, ValueTable, entry_of

_ID: Final = COLUMNS.index("id")
_ROW_START: Final = re.compile(rb"\r\n\d{4}-\d\d-\d\dT[\d:.]{12}Z,")


@final
class CsvFile:
    """CSV output. The rows of a redelivered Sparkplug message are skipped as far as the file has them."""

    def __init__(self, path: Path, table: ValueTable | None = None) -> None:
        self._path = path
        self._file = AppendFile(path)
        self._values = BatchValues(table or ValueTable())
        self._written: dict[str, int] = {}  # rows by ingest id

    def open(self) -> None:
        """Open the file and remove an incomplete last row, whose message was never acknowledged."""
        size = self._file.open()
        head = self._file.read(0, len(HEADER))
        if head != HEADER:
            if size > len(HEADER) or not HEADER.startswith(head.rstrip(b"\0")):
                raise FileError(f"{self._path}: expected a CSV file written by a collector, found {head[:40]!r}")
            self._file.truncate(0)
            self._file.append(HEADER)
            return
        start = max(0, size - TAIL_BYTES)
        blocks = range(0, start, TAIL_BYTES)
        quotes = sum(self._file.read(at, min(TAIL_BYTES, start - at)).count(b'"') for at in blocks)
        rows, rest = _split(self._file.read(start, size - start), quotes)
        if not rows or _ROW_START.search(rest):
            raise FileError(f"{self._path}: expected whole rows, found an unclosed quote near the end")
        self._file.truncate(size - len(rest))
        csv.field_size_limit(max(csv.field_size_limit(), TAIL_BYTES))
        try:  # the first row is the header, or is cut off
            self._remember(Counter(row[_ID] for row in csv.reader(line.decode() for line in rows[1:])))
        except csv.Error, IndexError, UnicodeDecodeError:
            raise FileError(f"{self._path}: expected UTF-8 rows with {len(COLUMNS)} columns") from None

    def write(self, rows: Sequence[Row]) -> int:
        fresh: list[bytes] = []
        counts: dict[str, int] = {}
        for row, values in zip(rows, self._values.of(rows), strict=True):
            known = counts.get(row.ingest, self._written.get(row.ingest, 0)) if row.ingest else 0
            if len(values) > known:
                fresh.append(b"".join(lines_of(entry_of(row), values[known:])))
                counts[row.ingest] = len(values)
        self._file.append(b"".join(fresh))
        self._remember(counts)
        return len(fresh)

    def _remember(self, counts: dict[str, int]) -> None:
        self._written |= counts
        while len(self._written) > REMEMBERED:
            del self._written[next(iter(self._written))]

    def close(self) -> None:
        self._file.close()


def _split(data: bytes, quotes: int) -> tuple[list[bytes], bytes]:
    """Return the complete rows and the rest. A line break ends a row if an even number of quotes precedes it;
    ``quotes`` counts those before ``data``.
    """
    rows, start, at = [], 0, 0
    while end := data.find(b"\n", at) + 1:
        quotes += data.count(b'"', at, end)
        at = end
        if quotes % 2 == 0:
            rows.append(data[start:end])
            start = end
    return rows, data[start:]
