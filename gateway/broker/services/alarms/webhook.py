"""Post a notice to the webhook. No message shows the URL, which may be a secret."""

import errno
import re
import ssl
from collections.abc import Callable
from pathlib import Path
from typing import Final, final
from urllib.parse import SplitResult, unquote, urlsplit

import urllib3

from gateway import __version__
from gateway.broker.net.tls import TlsError, trusting
from gateway.broker.services.alarms.digest import one_line
from gateway.common.settings.groups.alarms import AlarmSettings, is_webhook
from gateway.common.util import http_client
from gateway.common.util.masking import MASK
from gateway.common.util.text import decode

TIMEOUT_S: Final = 10
_FILE_BYTES_MAX: Final = 16_384
_ANSWER_BYTES_MAX: Final = 8192
_WORDS_CHARS_MAX: Final = 200
_SECRET_CHARS_MIN: Final = 4
_DISK_ERRORS: Final = (errno.EIO, errno.EUCLEAN, errno.EBADMSG)  # the last two: a corrupt file system


@final
class _File[T]:
    """A file that is reread for each notice. If its disk has failed, the last content read is used."""

    def __init__(self, read: Callable[[Path], T]) -> None:
        self._read = read
        self._last: dict[Path, T] = {}  # at most one

    def content(self, path: Path) -> T:
        try:
            self._last = {path: self._read(path)}
        except (ValueError, TlsError) as error:
            cause = error.__cause__
            if path not in self._last or not (isinstance(cause, OSError) and cause.errno in _DISK_ERRORS):
                self._last = {}
                raise
        return self._last[path]


@final
class Webhook:
    """The alarm webhook. Its methods block, and return an error text or ""."""

    def __init__(self) -> None:
        self._url, self._ca = _File(_read_url), _File(trusting)

    def preload(self, settings: AlarmSettings) -> str:
        """Read the webhook's files in advance, so that they are available if the disk fails."""
        try:
            self._target(settings)
        except (ValueError, TlsError) as error:
            return str(error)
        return ""

    def post(self, settings: AlarmSettings, notice: bytes) -> str:
        try:
            parts, context = self._target(settings)
        except (ValueError, TlsError) as error:
            return str(error)
        return _request(parts, context, notice)

    def _target(self, settings: AlarmSettings) -> tuple[SplitResult, ssl.SSLContext | None]:
        file, ca = settings.alarms_webhook_file, settings.alarms_webhook_ca
        parts = urlsplit(self._url.content(file) if file else settings.alarms_webhook)
        if parts.scheme != "https":
            return parts, None
        return parts, self._ca.content(ca) if ca else trusting(None)


def call(url: str, body: bytes | None, private_ca: Path | None) -> str:
    """Post JSON to a service, or get the URL if there is no body. Return an error text or ""."""
    parts, context = urlsplit(url), None
    if parts.scheme == "https":
        context = trusting(None)
        if private_ca is not None:
            try:
                context.load_verify_locations(private_ca)
            except OSError as error:
                return f"alarms.webhook_ca {private_ca}: {error.strerror}"
    return _request(parts, context, body)


def _request(parts: SplitResult, context: ssl.SSLContext | None, body: bytes | None) -> str:
    headers = {"Content-Type": "application/json", "User-Agent": f"forebay/{__version__}"}
    try:
        with http_client.open_url(parts.geturl(), context, TIMEOUT_S, body, headers) as answer:
            is_accepted = 200 <= answer.status < 300
            return "" if is_accepted else f"HTTP status {answer.status}{_words_of(answer, parts)}"
    except http_client.ERRORS as error:
        return _without_secrets(http_client.reason_of(error), parts)


def _words_of(answer: urllib3.BaseHTTPResponse, url: SplitResult) -> str:
    """Return the server's reason after a colon."""
    try:
        text = answer.read(_ANSWER_BYTES_MAX).decode(errors="replace").strip()
    except http_client.ERRORS:
        return ""
    if not text or text.startswith("<"):  # a web page
        return ""
    return f": {_without_secrets(text, url)}"


def _without_secrets(text: str, url: SplitResult) -> str:
    """Hide the parts of the URL, which a server or an error may quote."""
    parts = re.split(r"[/?&=]", f"{url.path}?{url.query}")
    secrets = {form for part in parts if len(part) >= _SECRET_CHARS_MIN for form in (part, unquote(part))}
    secrets.update(filter(None, (url.username, url.password, unquote(url.password or ""))))
    for secret in sorted(secrets, key=len, reverse=True):
        text = text.replace(secret, MASK)
    return one_line(text, _WORDS_CHARS_MAX)


def _read_url(path: Path) -> str:
    """Read the webhook's URL from a file. Raises ValueError."""
    try:
        with path.open("rb") as file:
            url = decode(file.read(_FILE_BYTES_MAX)).strip()
    except OSError as error:
        raise ValueError(f"alarms.webhook_file {path.absolute()}: {error.strerror}") from error
    if not is_webhook(url):
        raise ValueError(f"alarms.webhook_file {path.absolute()}: expected one http:// or https:// URL")
    return url
