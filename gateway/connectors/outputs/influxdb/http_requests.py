"""Send requests to InfluxDB, directly or through an HTTP proxy."""

import json
import re
import ssl
import threading
import zlib
from base64 import b64encode
from contextlib import suppress
from email.utils import parsedate_to_datetime
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final, NamedTuple, final

import urllib3

from gateway import __version__
from gateway.common.settings.groups.output import OutputRow
from gateway.common.status import failures
from gateway.common.status.failures import Failure
from gateway.common.system.confirmation import see_witness
from gateway.common.util import http_client
from gateway.common.util.connection_errors import cause_of_error, cause_of_http_status
from gateway.common.util.files import FileVersion, file_version
from gateway.connectors.outputs.database import TooLargeError, UnavailableError, UnreachableError, printable_reason

CONNECT_S_MAX: Final = 10.0
ANSWER_BYTES_MAX: Final = 1 << 20
GZIP_BYTES_MIN: Final = 512
_PIECE_BYTES: Final = 16_384  # the time limit for sending applies to each piece, so a slow link takes any body
_GZIP: Final = 31  # zlib's wbits
_GZIP_MEMORY_LEVEL: Final = 5  # smaller tables than the default's are faster, and cost 1% in size
_SECONDS: Final = re.compile(r"[0-9]{1,9}")
_TUNNEL_REFUSED: Final = re.compile(r"Tunnel connection failed: 4")  # http.client gives that status only as text
_FROM_PROXY: Final = (HTTPStatus.BAD_GATEWAY, HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.GATEWAY_TIMEOUT)
_OF_FORWARD_PROXY: Final[dict[int, Failure]] = {  # Tinyproxy uses 401 and 500 where others use 407 and 502
    HTTPStatus.UNAUTHORIZED: Failure("a proxy refuses the login", failures.PROXY_REFUSES),
    HTTPStatus.FORBIDDEN: Failure("a proxy forbids the request", failures.PROXY_REFUSES),
    HTTPStatus.INTERNAL_SERVER_ERROR: Failure("a proxy has answered, and cannot reach InfluxDB", failures.UNREACHABLE),
}
_BY_SERVERS_WORDS: Final = (  # for causes that share their HTTP status with others
    (failures.DISK_FULL, rb"no space left|disk quota"),
    (failures.READ_ONLY, rb"read-only file system"),
    (failures.LOGIN_DISABLED, rb"(user|token|authorization) is inactive"),
    (failures.TOO_MANY_CONNECTIONS, rb"request throttled"),
    (failures.NO_ORGANISATION, rb"organization name .{0,200} not found"),
    (failures.NO_DATABASE, rb"retention policy not found"),
    (failures.AT_LIMIT, rb"cache-max-memory-size"),
    (failures.NO_ANSWER, rb'timeout"'),
)


class Answer(NamedTuple):
    status: int
    body: bytes
    headers: dict[str, str]  # each word of a name is capitalised, as in X-Influxdb-Version

    @property
    def retry_after_s(self) -> int:
        """0 = not given, or given as a date."""
        seconds = _SECONDS.fullmatch(self.headers.get("Retry-After", "").strip())
        return int(seconds[0]) if seconds else 0

    @property
    def is_web_page(self) -> bool:
        return "html" in self.headers.get("Content-Type", "")

    def document(self) -> dict[str, Any]:
        try:
            document = json.loads(self.body)
        except ValueError, RecursionError:
            return {}
        return document if isinstance(document, dict) else {}

    def cause(self) -> str:
        if self.is_web_page and self.status in _FROM_PROXY:
            return failures.UNREACHABLE
        for cause, words in _BY_SERVERS_WORDS:
            if re.search(words, self.body, re.IGNORECASE):
                return cause
        return cause_of_http_status(self.status)

    def message(self) -> str:
        """Return the reason for a failure. InfluxDB 3 adds one for each line."""
        if self.status == HTTPStatus.PROXY_AUTHENTICATION_REQUIRED:
            return "the proxy refuses the login"
        if self.is_web_page:
            if self.status in _FROM_PROXY:
                return "a proxy has answered, and cannot reach InfluxDB"
            if self.status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE:
                return "the request is too large for a proxy"
            return "the answer is a web page, so this may not be the address of InfluxDB's API"
        if not (document := self.document()):
            return self.body.decode(errors="replace").strip() or "no reason given"
        message = str(document.get("message") or document.get("error") or document)
        details = document.get("data")
        first = details[0] if isinstance(details, list) and details else details
        if isinstance(first, dict) and "error_message" in first:
            return f"{message}: {first['error_message']}"
        return message


@final
class Http:
    """Several threads may use it. Its methods raise UnavailableError."""

    def __init__(self, row: OutputRow, data_dir: Path | None = None) -> None:
        self._row, self._data_dir = row, data_dir
        self._compressing = threading.Lock()  # so that an output never takes all cores from the broker
        self._pool: urllib3.PoolManager | None = None
        self._ca_version: FileVersion = None

    def get(self, path: str) -> Answer:
        return self._request("GET", path, b"", {})

    def post(self, path: str, body: bytes) -> Answer:
        headers = {}
        if self._row.gzip and len(body) >= GZIP_BYTES_MIN:
            with self._compressing:
                body, headers["Content-Encoding"] = _compressed(body), "gzip"
        headers["Content-Length"] = str(len(body))
        return self._request("POST", path, body, headers)

    def error_of(self, answer: Answer) -> UnavailableError:
        failure = Failure(answer.message(), answer.cause())
        if self._row.proxy and answer.is_web_page:
            failure = _OF_FORWARD_PROXY.get(answer.status, failure)
        reason = printable_reason(f"HTTP {answer.status}: {failure.text}", self._row)
        return UnavailableError(reason, failure.cause, retry_after_s=answer.retry_after_s)

    def reason_of(self, answer: Answer) -> str:
        return str(self.error_of(answer))

    def close(self) -> None:
        if self._pool is not None:
            self._pool.clear()

    def _current_pool(self) -> urllib3.PoolManager:
        """A changed CA file needs a new pool, since a TLS context never forgets a CA."""
        row = self._row
        ca_version = None if row.ca is None else file_version(row.ca)
        if self._pool is None or ca_version != self._ca_version:
            self.close()
            context = _tls_context(row) if row.url.lower().startswith("https:") else None
            proxy_login = f"{row.proxy_user}:{row.proxy_password}" if row.proxy_user else ""
            self._pool = http_client.connections(context, row.proxy, proxy_login, maxsize=row.connections + 1)
            self._ca_version = ca_version
        return self._pool

    def _request(self, method: str, path: str, body: bytes, headers: dict[str, str]) -> Answer:
        """No redirect is followed, which would give the login away."""
        answer_s = self._row.timeout / 1000
        pieces = [body[start : start + _PIECE_BYTES] for start in range(0, len(body), _PIECE_BYTES)]
        try:
            response = self._current_pool().urlopen(
                method,
                self._row.url.rstrip("/") + path,
                body=pieces or None,
                headers=_headers(self._row) | headers,
                timeout=urllib3.Timeout(connect=min(CONNECT_S_MAX, answer_s), read=answer_s),
                retries=False,
                redirect=False,
                preload_content=False,
            )
            with response:  # the connection stays open only if the answer was read to its end
                content = response.read(ANSWER_BYTES_MAX)
        except urllib3.exceptions.ReadTimeoutError:
            self.close()  # a firewall may have forgotten the idle connections too
            raise TooLargeError(f"no answer within {answer_s:g} s", failures.NO_ANSWER) from None
        except http_client.ERRORS as error:
            way = " through the proxy" if self._row.proxy else ""
            text = http_client.reason_of(error)
            is_from_proxy = _TUNNEL_REFUSED.match(text)
            cause = failures.PROXY_REFUSES if is_from_proxy else cause_of_error(http_client.first_cause(error))
            raise UnreachableError(printable_reason(f"connection{way} failed: {text}", self._row), cause) from None
        with suppress(KeyError, ValueError, OverflowError):
            see_witness(self._data_dir, 1000 * int(parsedate_to_datetime(response.headers["Date"]).timestamp()))
        return Answer(response.status, content, {name.title(): value for name, value in response.headers.items()})


def _compressed(body: bytes) -> bytes:
    compressor = zlib.compressobj(1, zlib.DEFLATED, _GZIP, _GZIP_MEMORY_LEVEL)
    return compressor.compress(body) + compressor.flush()


def _headers(row: OutputRow) -> dict[str, str]:
    headers = {"Content-Type": "text/plain; charset=utf-8", "User-Agent": f"forebay/{__version__}"}
    if row.token:
        headers["Authorization"] = f"Bearer {row.token}" if row.api_version == 3 else f"Token {row.token}"
    elif row.user:
        headers["Authorization"] = "Basic " + b64encode(f"{row.user}:{row.password}".encode()).decode()
    return headers


def _tls_context(row: OutputRow) -> ssl.SSLContext:
    """Build urllib3's context without the strict checks of certificates, which reject many private CAs."""
    context = urllib3.util.create_urllib3_context(verify_flags=ssl.VERIFY_X509_PARTIAL_CHAIN)
    if row.ca is None:
        context.load_default_certs()
    else:
        context.load_verify_locations(row.ca)
    return context
