"""Post a notice to the webhook. No message shows the URL, which may be a secret."""

import base64
import contextlib
import errno
import http.client
import json
import ssl
import urllib.error
import urllib.request
from collections.abc import Mapping
from typing import Any, Final, final
from urllib.parse import SplitResult, unquote, urlsplit

from gateway import __version__
from gateway.net.tls import TlsError, trusting
from gateway.settings.alarms import AlarmSettings, is_webhook
from gateway.util.text import decode

TIMEOUT_S: Final = 10
_FILE_BYTES_MAX: Final = 16_384


class _NoRedirects(urllib.request.HTTPRedirectHandler):
    """urllib would repeat the request as a GET, and report success without delivering the notice."""

    def redirect_request(self, *_: Any, **__: Any) -> None:
        return None


@final
class Webhook:
    """The webhook of one version of the settings. Its methods block.

    Its files are read for each notice, but may be on the failed disk that the notice is about. Their last content
    is used then.
    """

    def __init__(self, settings: AlarmSettings) -> None:
        self.settings = settings
        self._last: tuple[SplitResult, ssl.SSLContext | None] | None = None

    def preload(self) -> None:
        """Read the files while the disk works. ``post`` reports what is wrong with them."""
        with contextlib.suppress(OSError, ValueError, TlsError):
            self._load()

    def post(self, notice: Mapping[str, Any]) -> str:
        """Return why the notice was not accepted, "" if it was."""
        try:
            parts, context = self._load()
            headers = {"Content-Type": "application/json", "User-Agent": f"forebay/{__version__}"}
            login, _, host = parts.netloc.rpartition("@")
            if login:
                headers["Authorization"] = f"Basic {base64.b64encode(unquote(login).encode()).decode()}"
            request = urllib.request.Request(parts._replace(netloc=host).geturl(), json.dumps(notice).encode(), headers)
            opener = urllib.request.build_opener(_NoRedirects, urllib.request.HTTPSHandler(context=context))
            opener.open(request, timeout=TIMEOUT_S).close()
        except urllib.error.HTTPError as error:
            error.close()
            return f"HTTP status {error.code}"
        except urllib.error.URLError as error:
            return str(error.reason)
        except http.client.HTTPException as error:
            return f"no valid HTTP response ({type(error).__name__})"
        except (OSError, ValueError, TlsError) as error:
            return str(error)
        return ""

    def _load(self) -> tuple[SplitResult, ssl.SSLContext | None]:
        try:
            parts = urlsplit(_url(self.settings))
            self._last = parts, trusting(self.settings.alarms_webhook_ca) if parts.scheme == "https" else None
        except (OSError, TlsError) as error:
            cause = error.__cause__ or error
            if self._last is None or not (isinstance(cause, OSError) and cause.errno == errno.EIO):
                raise
        return self._last


def _url(settings: AlarmSettings) -> str:
    path = settings.alarms_webhook_file
    if path is None:
        return settings.alarms_webhook
    with path.open("rb") as file:
        url = decode(file.read(_FILE_BYTES_MAX)).content.strip()
    if not is_webhook(url):
        raise ValueError(f"{path}: expected one http:// or https:// URL")
    return url
