"""Post a notice to the webhook. No message shows the URL, which may be a secret."""

import base64
import http.client
import json
import urllib.error
import urllib.request
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import unquote, urlsplit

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


def post(settings: AlarmSettings, notice: Mapping[str, Any]) -> str:
    """Return why the notice was not accepted, "" if it was. Blocks."""
    try:
        parts = urlsplit(_url(settings))
        headers = {"Content-Type": "application/json", "User-Agent": f"forebay/{__version__}"}
        login, _, host = parts.netloc.rpartition("@")
        if login:
            headers["Authorization"] = f"Basic {base64.b64encode(unquote(login).encode()).decode()}"
        request = urllib.request.Request(parts._replace(netloc=host).geturl(), json.dumps(notice).encode(), headers)
        context = trusting(settings.alarms_webhook_ca) if parts.scheme == "https" else None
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


def _url(settings: AlarmSettings) -> str:
    path = settings.alarms_webhook_file
    if path is None:
        return settings.alarms_webhook
    with path.open("rb") as file:
        url = decode(file.read(_FILE_BYTES_MAX)).content.strip()
    if not is_webhook(url):
        raise ValueError(f"{path}: expected one http:// or https:// URL")
    return url
