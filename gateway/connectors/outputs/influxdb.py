"""Write points over the HTTP APIs of InfluxDB 1, 2 and 3."""

import json
import re
from base64 import b64encode
from collections.abc import Sequence
from http import HTTPStatus
from typing import Final, NamedTuple, final
from urllib.parse import urlencode

import urllib3

from gateway import __version__
from gateway.common.settings.groups.output import OutputRow
from gateway.connectors.outputs.database import RefusedValuesError, UnavailableError, UnreachableError, printable_reason
from gateway.connectors.outputs.table_watch import TableWatch

CONNECT_S_MAX: Final = 10.0
ANSWER_BYTES_MAX: Final = 65_536
_ABOUT_VALUES: Final = (HTTPStatus.BAD_REQUEST, HTTPStatus.REQUEST_ENTITY_TOO_LARGE, HTTPStatus.UNPROCESSABLE_ENTITY)
_TOO_OLD: Final = re.compile(r"(beyond|outside)( of)?( the)? retention (policy|period)")
_DROPPED: Final = re.compile(r"partial write.*dropped=(\d+)", re.DOTALL)
_NO_DATABASE: Final = re.compile(r"(database|bucket)\b.*not found")  # not just a proxy's 404
_SECONDS: Final = re.compile(r"[0-9]{1,9}")
_EMPTY_WRITE: Final = re.compile(r"requires points|write was empty|no data|empty (write|body)")


class _Answer(NamedTuple):
    status: int
    text: str
    retry_after_s: int  # 0 = not given, or given as a date


@final
class InfluxDb:
    batch_points = 5000

    def __init__(self, row: OutputRow, watch: TableWatch | None = None) -> None:
        self._row, self._watch = row, watch
        self._url = row.url.rstrip("/") + _write_path(row)
        self._start = _start_of_points(row)
        timeout_s = row.timeout / 1000
        self._pool = urllib3.PoolManager(
            headers=_headers(row),
            timeout=urllib3.Timeout(connect=min(CONNECT_S_MAX, timeout_s), read=timeout_s),
            retries=False,  # nor is a redirect followed, which would take the login elsewhere
            ca_certs=None if row.ca is None else str(row.ca),
        )

    def check(self) -> None:
        """Write no points. Some versions refuse that, but only after they have checked everything else."""
        try:
            self.write([])
        except RefusedValuesError as error:
            if not _EMPTY_WRITE.search(str(error)):
                raise UnavailableError(str(error)) from None

    def write(self, points: Sequence[bytes]) -> None:
        status, text, retry_after_s = self._post(self._start.join([b"", *points]))
        if status == HTTPStatus.NO_CONTENT:  # any web server may answer 200
            if points and self._watch is not None:
                self._watch.found()
            return
        if status == HTTPStatus.NOT_FOUND and _NO_DATABASE.search(text) and self._watch is not None:
            self._watch.lost()
        reason = printable_reason(f"HTTP {status}: {text or 'no reason given'}", self._row)
        dropped = _DROPPED.search(text)
        if status not in _ABOUT_VALUES and dropped is None:  # InfluxDB 2.0 reports dropped points with the status 500
            raise UnavailableError(reason, retry_after_s=retry_after_s)
        is_every_point = dropped is not None and int(dropped[1]) == len(points)
        raise RefusedValuesError(reason, is_every_point=is_every_point, is_too_old=bool(_TOO_OLD.search(text)))

    def close(self) -> None:
        self._pool.clear()

    def _post(self, body: bytes) -> _Answer:
        try:
            response = self._pool.request("POST", self._url, body=body, redirect=False, preload_content=False)
            answer = response.read(ANSWER_BYTES_MAX)
            if len(answer) == ANSWER_BYTES_MAX:
                response.close()
            response.release_conn()
        except urllib3.exceptions.ReadTimeoutError:
            raise UnavailableError(f"no answer within {self._row.timeout / 1000:g} s") from None
        except (urllib3.exceptions.HTTPError, OSError) as error:
            raise UnreachableError(printable_reason(f"connection failed: {_cause_of(error)}", self._row)) from None
        if response.status != HTTPStatus.NO_CONTENT and "html" in response.headers.get("Content-Type", ""):
            text = "the answer is a web page, so this may not be the address of InfluxDB's API"
        else:
            text = _message_of(answer)
        seconds = _SECONDS.fullmatch(response.headers.get("Retry-After", "").strip())
        return _Answer(response.status, text, int(seconds[0]) if seconds else 0)


def _write_path(row: OutputRow) -> str:
    if row.api_version == 3:
        return "/api/v3/write_lp?" + urlencode({"db": row.database, "precision": "nanosecond"})
    if row.api_version == 2:
        organisation = {"org": row.org} if row.org else {}
        return "/api/v2/write?" + urlencode({**organisation, "bucket": row.database, "precision": "ns"})
    policy = {"rp": row.retention_policy} if row.retention_policy else {}
    return "/write?" + urlencode({"db": row.database, **policy})


def _headers(row: OutputRow) -> dict[str, str]:
    headers = {"Content-Type": "text/plain; charset=utf-8", "User-Agent": f"forebay/{__version__}"}
    if row.token:
        headers["Authorization"] = f"Bearer {row.token}" if row.api_version == 3 else f"Token {row.token}"
    elif row.user:
        headers["Authorization"] = "Basic " + b64encode(f"{row.user}:{row.password}".encode()).decode()
    return headers


def _start_of_points(row: OutputRow) -> bytes:
    """Return the measurement and the fixed tags. The default is that of a Telegraf collector of this name."""
    start = re.sub(r"[ ,]", r"\\\g<0>", row.measurement or f"{row.name}_values")
    for tag in sorted(row.tags):
        key, _, value = tag.partition("=")
        start += f",{key}=" + re.sub(r"[ ,=]", r"\\\g<0>", value)
    return start.encode()


def _message_of(answer: bytes) -> str:
    """Return the reason in an answer. InfluxDB 3 adds one for each line."""
    try:
        document = json.loads(answer)
    except (ValueError, RecursionError):
        document = None
    if not isinstance(document, dict):
        return answer.decode(errors="replace").strip()
    message = str(document.get("message") or document.get("error") or document)
    details = document.get("data")
    first = details[0] if isinstance(details, list) and details else details
    if isinstance(first, dict) and "error_message" in first:
        return f"{message}: {first['error_message']}"
    return message


def _cause_of(error: BaseException) -> str:
    """Return the system's reason, which urllib3 wraps in the descriptions of its objects."""
    while inner := error.__cause__ or next((part for part in error.args if isinstance(part, BaseException)), None):
        error = inner
    return (error.strerror if isinstance(error, OSError) else None) or str(error) or type(error).__name__
