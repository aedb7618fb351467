"""Write points over the HTTP APIs of InfluxDB 1, 2 and 3, and read the progress mark with InfluxQL, which all have.

The mark and the receipts are one series. Its times are at and just before 1970, one for each slot, so it never grows
and stays out of dashboards. Where a retention forbids that, they count back from a recent time instead.

InfluxDB 3 may keep either version of an overwritten point. There, each mark and receipt has a recent time of its own,
and the series grows within the database's retention. A reader takes the highest number, so it can read both forms.
"""

import contextlib
import re
import time
from collections.abc import Collection, Sequence
from http import HTTPStatus
from itertools import groupby
from pathlib import Path
from typing import Any, Final, final
from urllib.parse import urlencode

from gateway.common.base.line_protocol import GATEWAY_TAG, METRIC_TAG, QUALITY, TEXT_PATTERN, UNIT, escaped, unescaped
from gateway.common.errors import reraised
from gateway.common.settings.groups.output import OutputRow
from gateway.common.status import failures
from gateway.common.status.facts import Complete
from gateway.connectors.outputs.database import (
    Database,
    FactBatch,
    FactsRefusedError,
    Found,
    Mark,
    NoDatabaseError,
    Receipt,
    RefusedValuesError,
    Source,
    TooLargeError,
    UnavailableError,
    printable_reason,
)
from gateway.connectors.outputs.influxdb import facts, victoria_metrics
from gateway.connectors.outputs.influxdb.http_requests import Answer, Http
from gateway.connectors.outputs.new_sources import NewSources
from gateway.connectors.outputs.points import column_of, time_of

PROGRESS: Final = "forebay_progress"
PERIOD_NS: Final = 1800 * 10**9  # for which a dated mark keeps its time; the shortest retention is an hour
_ABOUT_VALUES: Final = (HTTPStatus.BAD_REQUEST, HTTPStatus.REQUEST_ENTITY_TOO_LARGE, HTTPStatus.UNPROCESSABLE_ENTITY)
_TEMPORARY: Final = (408, 429, 500, 502, 503, 504)
_NOT_ADMITTED: Final = (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)
_TOO_OLD: Final = re.compile(r"(beyond|outside)( of)?( the)? retention (policy|period)")
_DROPPED: Final = re.compile(r"partial write.*dropped=(\d+)", re.DOTALL)
_NO_DATABASE: Final = re.compile(r"(database|bucket)\b.*not found")  # not just a proxy's 404
_EMPTY_WRITE: Final = re.compile(r"requires points|write was empty|no data|empty (write|body)")
_LINE_OF_V3: Final = re.compile(r'"line_number":\s*(\d{1,9}),\s*"error_message":\s*"((?:[^"\\]|\\.)*+)"')
_LINE_OF_CLOUD: Final = re.compile(r"(?:^|line\(s\): ?)line (\d{1,9}): (.*)", re.MULTILINE)
_COLUMN_LIMIT: Final = re.compile(r"exceed number of columns")
_BUCKET_ID: Final = re.compile(r"[0-9a-f]{16}")
_BAD: Final = re.compile(rf"[ ,]{QUALITY}=0i(?:,{UNIT}={TEXT_PATTERN})? \d+\n\Z".encode(), re.DOTALL)
_TAG: Final = re.compile(r",([\w.-]+)=((?:[^,\\]|\\.)*+)")


class _UnreadableError(UnavailableError):
    """The server refuses the query, or has no InfluxQL."""


@final
class InfluxDb:
    """The ``Database`` for InfluxDB. Several threads may use it."""

    def __init__(self, row: OutputRow, gateway: str = "", data_dir: Path | None = None) -> None:
        self._row, self._http = row, Http(row, data_dir)
        self._api = row.api_version  # for writes
        self._queried_name = row.database  # differs if that is a bucket's id
        self._measurement = row.measurement_name
        self._tags = _common_tags(row.tags, gateway if row.gateway_tag else "")
        self._tags_without_gateway = _common_tags([tag for tag in row.tags if not tag.startswith("gateway=")], "")
        self._start = re.sub(r"[ ,]", r"\\\g<0>", self._measurement).encode()
        self._new_sources = NewSources()
        self._is_v3 = row.api_version == 3  # which accepts points beyond its retention, and then hides them
        self._knows_version = self._is_v3
        self._is_dated = self._is_v3
        self._writers: dict[str, str] = {}  # as last stored, by the tags of their gateway
        self._is_cloud = False
        self._is_victoria_metrics = False  # the check before the first values tells
        self._returns_facts = False  # at the last look

    def check(self) -> None:
        self._api, self._knows_version = self._row.api_version, self._row.api == 3  # it may be another server now
        self._write_nothing()

    def _write_nothing(self) -> None:
        """Some versions refuse that, but only after they have checked everything else."""
        try:
            self.write([])
        except RefusedValuesError as error:
            if not _EMPTY_WRITE.search(str(error)):
                raise UnavailableError(str(error)) from None

    def check_reading(self) -> str:
        found = self.inspect("test", Mark(0, 0, 0), ())
        return "" if found.unsafe_reason else found.no_mark_reason

    def create(self) -> None:
        """A write creates its measurement."""

    def maintain(self) -> str:
        return ""

    def close(self) -> None:
        self._http.close()

    def write(self, points: Sequence[bytes], receipt: Receipt | None = None, is_resent: bool = False) -> None:
        if self._is_victoria_metrics:
            victoria_metrics.refuse_long_texts(points)
        lines = self._lines_of(points)
        self._new_sources.note(self._series_in(points))
        if receipt is None:
            self._post(lines, len(points))
            return
        receipt_line = self._progress(receipt.writer, f"receipt={receipt.number}i", receipt.number, receipt.slot)
        try:
            self._post(lines + receipt_line, len(points) + 1)
        except RefusedValuesError as error:
            if error.named and len(points) not in error.named:
                raise
            self._post(lines, len(points))  # the receipt may be among the refused points
            raise RefusedValuesError(str(error), has_stored_others=True) from None
        except TooLargeError:
            if len(points) != 1:
                raise
            self._post(lines, 1)
            self.write([], receipt)

    def _lines_of(self, points: Sequence[bytes]) -> bytes:
        start = self._start + self._tags
        lines = start.join([b"", *points])
        if start + GATEWAY_TAG.encode() in lines:
            return b"".join([self._start + self._tags_for(point) + point for point in points])
        return lines

    def _tags_for(self, point: bytes) -> bytes:
        return self._tags_without_gateway if point.startswith(GATEWAY_TAG.encode()) else self._tags

    def _series_in(self, points: Sequence[bytes]) -> set[bytes]:
        beginnings = (
            points if self._row.has_fields else {point.partition(METRIC_TAG.encode())[0] + b" " for point in points}
        )
        return {column_of(beginning)[1] for beginning in beginnings}

    def _why_no_delete(self) -> str:
        if self._row.has_fields:
            return "InfluxDB cannot delete a field of a point"
        return "this server cannot delete points" if self._is_v3 or self._is_cloud or self._is_victoria_metrics else ""

    def delete(self, points: Sequence[bytes]) -> None:
        """InfluxDB deletes a period of a series. So look first, and leave out the times of any other points.

        The quality tells the end of a series from a reading that has replaced it.
        """
        if reason := self._why_no_delete():
            raise RefusedValuesError(reason)
        with reraised(_UnreadableError, as_=RefusedValuesError):
            for tags, own in groupby(sorted(points), lambda point: column_of(point)[1]):
                self._delete_from(self._selection_of(self._tags_for(tags) + tags), list(own))

    def _delete_from(self, series: str, points: list[bytes]) -> None:
        is_bad = {time_of(point): bool(_BAD.search(point)) for point in points}
        stored = self._query(f"SELECT {QUALITY} {series} AND time >= {min(is_bad)} AND time <= {max(is_bad)}")
        for is_superseded, run in groupby(stored, lambda row: is_bad.get(row["time"]) == (row[QUALITY] == 0)):
            if is_superseded:
                times = [row["time"] for row in run]
                self._query(f"DELETE {series} AND time >= {times[0]} AND time <= {times[-1]}", is_change=True)

    def _selection_of(self, tags: bytes) -> str:
        measurement = self._measurement.replace('"', '\\"')
        return f'FROM "{measurement}" WHERE {" AND ".join(_conditions_for(tags.decode()))}'

    def accepts_others(self, stored_point: bytes) -> bool:
        try:
            if stored_point:
                self.write([stored_point])
        except RefusedValuesError as error:
            return error.is_too_old
        return bool(stored_point)

    def _send(self, lines: bytes) -> Answer:
        api = self._api
        answer = self._http.post(_write_path(self._row, api), lines)
        if api != self._row.api_version and answer.status in (HTTPStatus.NOT_FOUND, *_NOT_ADMITTED):
            self._api = self._row.api_version  # a proxy, or an edition of InfluxDB 3, offers only the older APIs
            return self._http.post(_write_path(self._row, self._api), lines)
        return answer

    def _post(self, lines: bytes, count: int) -> None:
        answer = self._send(victoria_metrics.with_labels(lines) if self._is_victoria_metrics else lines)
        self._note_server(answer)
        if answer.status == HTTPStatus.NO_CONTENT:  # any web server may answer 200
            self._is_victoria_metrics = victoria_metrics.is_sender_of(answer.headers)
            return
        text, reason = answer.message(), self._http.reason_of(answer)
        if answer.status == HTTPStatus.NOT_FOUND and _NO_DATABASE.search(text):
            raise NoDatabaseError(reason, failures.NO_DATABASE)
        if answer.status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE and count > 1:
            raise TooLargeError(reason, failures.AT_LIMIT)
        dropped = _DROPPED.search(text)
        if answer.status not in _ABOUT_VALUES and dropped is None:  # InfluxDB 2.0 drops points with the status 500
            raise self._http.error_of(answer)
        # Servers differ in how they count a line break within a text.
        named = self._named_lines(answer, count) if lines.count(b"\n") == count else {}
        is_too_old = all(map(_TOO_OLD.search, named.values() or [text]))
        cause = failures.TOO_MANY_COLUMNS if _COLUMN_LIMIT.search(text) else failures.REFUSES_VALUES
        raise RefusedValuesError(
            reason, cause, count=int(dropped[1]) if dropped else 0, is_too_old=is_too_old, named=named
        )

    def _named_lines(self, answer: Answer, count: int) -> dict[int, str]:
        """Return the reasons that InfluxDB 3 and Cloud Serverless give for single lines. The list may be cut off."""
        details = answer.document().get("data")
        if isinstance(details, list):
            found = [
                (str(line.get("line_number")), line.get("error_message")) for line in details if isinstance(line, dict)
            ]
        else:
            body = answer.body.decode(errors="replace")
            found = _LINE_OF_V3.findall(body) or _LINE_OF_CLOUD.findall(answer.message())
        return {
            int(number) - 1: printable_reason(f"HTTP {answer.status}: {why}", self._row)
            for number, why in found
            if number.isdecimal() and 1 <= int(number) <= count
        }

    def _note_server(self, answer: Answer) -> None:
        self._is_cloud |= answer.headers.get("X-Influxdb-Build", "").lower().startswith("cloud")
        self._is_v3 |= answer.headers.get("X-Influxdb-Version", "").lstrip("v").startswith("3")
        self._is_dated |= self._is_v3

    def _ask_for_version(self) -> None:
        """InfluxDB 3 names its version only here, and only after a login.

        It also has the APIs of 1 and 2, but those refuse a whole write at its first bad line.
        """
        if self._knows_version:
            return
        answer = self._http.get("/ping")
        self._note_server(answer)
        self._knows_version = answer.status not in (*_TEMPORARY, *_NOT_ADMITTED)
        if self._is_v3 and self._row.api is None and not self._row.retention_policy:  # a policy needs API 1
            self._api = 3

    # The facts

    def prepare_facts(self) -> bool:
        return True

    def has_facts(self, last: Complete) -> bool:
        """A server that has never returned the point may be unable to."""
        conditions = _conditions_for(f"{self._tags.decode()},writer={escaped(last.writer)}")
        is_found = bool(self._query_if_possible(facts.stored_complete(conditions, last)))
        had_returned, self._returns_facts = self._returns_facts, is_found
        return is_found or not had_returned

    def take_new_sources(self) -> Collection[Source]:
        return self._new_sources.take()

    def _tags_of_gateway(self, gateway: str) -> str:
        return (
            f"{self._tags_without_gateway.decode()}{GATEWAY_TAG}{escaped(gateway)}" if gateway else self._tags.decode()
        )

    def _query_if_possible(self, text: str) -> list[dict[str, Any]]:
        """The facts are written for a login that may not read, too. In the cloud, each query has a price."""
        with contextlib.suppress(_UnreadableError):
            return [] if self._is_cloud or self._is_victoria_metrics else self._query(text)
        return []

    def stored_sources(self, gateway: str) -> Collection[str]:
        measurement = self._measurement.replace('"', '\\"')
        conditions = " AND ".join(_conditions_for(self._tags_of_gateway(gateway)))
        query = f'SHOW TAG VALUES FROM "{measurement}" WITH KEY = topic' + (
            f" WHERE {conditions}" if conditions else ""
        )
        return [unescaped(row["value"]) for row in self._query_if_possible(query) if isinstance(row.get("value"), str)]

    def write_facts(self, batch: FactBatch) -> None:
        tags, now_ns = self._tags_of_gateway(batch.gateway), time.time_ns()
        lines = [facts.machine_line(tags, named, now_ns) for named in batch.sources]
        lines += [facts.gap_line(tags, gap) for gap in batch.gaps]
        if (sweep := batch.sweep) is not None:
            self._post_facts(lines)
            conditions = _conditions_for(f"{tags},writer={escaped(sweep.writer)}")
            outdated = self._query_if_possible(facts.outdated_gaps(conditions, sweep, not batch.gateway))
            lines = [facts.swept_line(tags, sweep, stored) for stored in outdated]
        self._post_facts(lines)
        if batch.complete is not None:
            self._end_gaps_of_former_writers(tags, batch.complete)
            self._post_facts([facts.complete_line(tags, batch.complete, can_replace=not self._is_v3)])

    def _end_gaps_of_former_writers(self, tags: str, complete: Complete) -> None:
        """An output that was removed or renamed can no longer end its gaps."""
        if self._writers.get(tags) != complete.writers:
            lasting = self._query_if_possible(facts.lasting_gaps(_conditions_for(tags)))
            former = [stored for stored in lasting if stored["writer"] not in complete.writers.split("\n")]
            self._post_facts([facts.ended_line(tags, stored, complete.as_of) for stored in former])
            self._writers[tags] = complete.writers

    def _post_facts(self, lines: list[str]) -> None:
        """A gap may be older than the retention. Some servers then refuse the other lines too."""
        try:
            if lines:
                self._post("".join(lines).encode(errors="replace"), len(lines))
        except RefusedValuesError as error:
            if not error.is_too_old:
                raise FactsRefusedError(str(error)) from None
            if not error.count:
                self._post_facts([line for at, line in enumerate(lines) if error.named and at not in error.named])

    # The progress mark

    def write_mark(self, writer: str, mark: Mark) -> None:
        fields = f"number={mark.number}i,log_offset={mark.offset}i,complete_until={mark.utc}i"
        if not self._is_dated:
            try:
                self._post(self._progress(writer, fields, mark.number, 0), 1)
                return
            except RefusedValuesError as error:
                if not error.is_too_old:
                    raise
                self._is_dated = True
        self._post(self._progress(writer, fields, mark.number, 0), 1)

    def _progress(self, writer: str, fields: str, number: int, slot: int) -> bytes:
        if self._is_v3:  # the number keeps the times apart, even if the clock goes back
            time_ns = time.time_ns() // 10**9 * 10**9 - number % 10**9
        elif self._is_dated:
            time_ns = time.time_ns() // PERIOD_NS * PERIOD_NS - slot
        else:
            time_ns = -slot
        return f"{PROGRESS},writer={self._key_of(writer)} {fields} {time_ns}\n".encode()

    def _key_of(self, writer: str) -> str:
        """A mark says nothing about another measurement."""
        return writer + "-" + re.sub(r"[^\w.-]", "_", self._measurement)

    def inspect(self, writer: str, last: Mark, receipts: Collection[int]) -> Found:
        self._ask_for_version()
        if self._is_cloud:  # a receipt could be late, and each query has a price
            reason = "InfluxDB Cloud may queue a write, and reject its points later"
            return Found(no_mark_reason=reason, unsafe_reason=reason, can_read_rows=False)
        if self._is_victoria_metrics:
            reason = victoria_metrics.UNSAFE
            return Found(no_mark_reason=reason, unsafe_reason=reason, can_read_rows=False)
        own = recent = f"FROM {PROGRESS} WHERE writer = '{self._key_of(writer)}'"
        if self._is_dated:
            now_ns = time.time_ns()
            recent += f" AND time > {min(last.utc * 10**6 or now_ns, now_ns) - 2 * PERIOD_NS}"
        try:
            mark = self._read_mark(recent)
            rows = self._query(f"SELECT receipt {recent} AND receipt >= {min(receipts)}") if receipts else []
        except _UnreadableError as error:
            return Found(no_mark_reason=str(error), can_read_rows=False)
        if mark is None and self._is_dated:
            with contextlib.suppress(UnavailableError if self._is_v3 else _UnreadableError):
                mark = self._read_mark(own)  # InfluxDB 3 Core refuses a query over many days
        return Found(mark, {row.get("receipt", 0) for row in rows}, no_delete_reason=self._why_no_delete())

    def _read_mark(self, selection: str) -> Mark | None:
        for row in self._query(f"SELECT max(number) AS number, log_offset, complete_until {selection}"):
            fields = [row.get(name) for name in ("number", "log_offset", "complete_until")]
            if all(isinstance(field, int) for field in fields):
                self._is_dated |= bool(row.get("time"))
                return Mark(row["number"], row["log_offset"], row["complete_until"])
        return None

    def has_row(self, point: bytes) -> bool:
        first_field, tags = column_of(point)
        series = self._selection_of(self._tags_for(point) + tags)
        fields = '"' + first_field.decode().replace("\\", "") + '"' if self._row.has_fields else "quality, error"
        return bool(self._query(f"SELECT {fields} {series} AND time = {time_of(point)} LIMIT 1"))

    def _query_target(self) -> dict[str, str]:
        """InfluxQL finds a bucket named DATABASE/POLICY, as after an upgrade from InfluxDB 1, only by its two parts."""
        database, policy = self._queried_name, self._row.retention_policy
        if self._row.api_version == 2 and not self._is_v3:
            database, _, policy = database.partition("/")
        return {"db": database, "rp": policy} if policy else {"db": database}

    def _look_up_bucket(self) -> bool:
        """A write takes a bucket's id, but InfluxQL needs its name. Return whether a new name was found."""
        if not _BUCKET_ID.fullmatch(self._row.database):
            return False
        name = self._http.get(f"/api/v2/buckets/{self._row.database}").document().get("name")
        if not isinstance(name, str) or name == self._queried_name:
            return False
        self._queried_name = name
        return True

    def _query(self, text: str, is_change: bool = False) -> list[dict[str, Any]]:
        path = "/query?" + urlencode({**self._query_target(), "epoch": "ns", "q": text})
        answer = self._http.post(path, b"") if is_change else self._http.get(path)
        self._note_server(answer)
        if _NO_DATABASE.search(answer.body.decode(errors="replace")) and b'"series"' not in answer.body:
            if self._look_up_bucket():
                return self._query(text, is_change)
            self._write_nothing()
            if self._row.token and not self._is_v3:  # InfluxDB 3 passes the check, since a write creates the database
                raise _UnreadableError(f"the token may write to {self._row.database}, but not read it")
            return []
        if answer.status in _TEMPORARY:
            raise self._http.error_of(answer)
        if answer.status != HTTPStatus.OK:
            raise _UnreadableError(self._http.reason_of(answer))
        try:
            (result,) = answer.document()["results"]
            if "error" in result:
                raise _UnreadableError(printable_reason(str(result["error"]), self._row))
            series = result.get("series", ())
            return [dict(zip(table["columns"], row, strict=True)) for table in series for row in table["values"]]
        except LookupError, TypeError, ValueError, AttributeError:
            raise _UnreadableError("the server does not answer InfluxQL") from None


def open_connections(row: OutputRow, gateway_name: str, data_dir: Path | None) -> list[Database]:
    return [InfluxDb(row, gateway_name, data_dir)] * row.connections  # it has a pool of its own


def _write_path(row: OutputRow, api: int) -> str:
    if api == 3:
        return "/api/v3/write_lp?" + urlencode({"db": row.database, "precision": "nanosecond"})
    if api == 2:
        organisation = {"org": row.org} if row.org else {}
        return "/api/v2/write?" + urlencode({**organisation, "bucket": row.database, "precision": "ns"})
    policy = {"rp": row.retention_policy} if row.retention_policy else {}
    return "/write?" + urlencode({"db": row.database, **policy})


def _conditions_for(tags: str) -> list[str]:
    conditions = []
    for key, written in _TAG.findall(tags):
        value = written.replace("\\", "").replace("'", "\\'")  # a tag has no backslash of its own
        conditions.append(f"\"{key}\" = '{value}'")
    return conditions


def _common_tags(fixed_tags: Sequence[str], gateway: str) -> bytes:
    """Return the tags of every point. A fixed tag ``gateway`` replaces the gateway's name."""
    tags = {"gateway": gateway} if gateway else {}
    for tag in fixed_tags:
        key, _, value = tag.partition("=")
        tags[key] = value
    text = ""
    for key, value in sorted(tags.items()):
        text += f",{key}=" + re.sub(r"[ ,=]", r"\\\g<0>", value)
    return text.encode()
