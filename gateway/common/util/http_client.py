"""Make HTTP requests with urllib3. No request is repeated, and a redirect is followed only if the caller asks."""

import http.client
import ssl
import urllib.request
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import unquote

import urllib3

ERRORS: Final = (OSError, http.client.HTTPException, urllib3.exceptions.HTTPError)
REDIRECTS_MAX: Final = 10


def connections(
    context: ssl.SSLContext | None, proxy: str = "", proxy_login: str = "", **options: Any
) -> urllib3.PoolManager:
    """``proxy_login`` is USER:PASSWORD, or empty. Raises one of ``ERRORS``."""
    if not proxy:
        return urllib3.PoolManager(ssl_context=context, **options)
    login = urllib3.make_headers(proxy_basic_auth=proxy_login or None, proxy_basic_auth_encoding="utf-8")
    return urllib3.ProxyManager(proxy, proxy_headers=login, ssl_context=context, **options)


def open_url(
    url: str,
    context: ssl.SSLContext | None,
    timeout_s: float,
    body: bytes | None = None,
    headers: Mapping[str, str] | None = None,
    follows_redirects: bool = False,
) -> urllib3.BaseHTTPResponse:
    """Post the body, or else get the URL, through the proxy that the environment names. The caller closes the answer.

    A login in the URL is sent as basic authentication. Raises one of ``ERRORS``.
    """
    parts = urllib3.util.parse_url(url)
    login = urllib3.make_headers(basic_auth=unquote(parts.auth or "") or None, basic_auth_encoding="utf-8")
    redirects = urllib3.Retry(connect=0, read=0, other=0, redirect=REDIRECTS_MAX, respect_retry_after_header=False)
    with connections(context, *_proxy_for(parts)) as manager:
        return manager.request(
            "GET" if body is None else "POST",
            parts._replace(auth=None).url,
            body=body,
            headers={**(headers or {}), **login},
            timeout=timeout_s,
            retries=redirects if follows_redirects else False,
            redirect=follows_redirects,
            preload_content=False,
        )


def _proxy_for(url: urllib3.util.Url) -> tuple[str, str]:
    """Return the proxy and its login, both perhaps empty."""
    proxy = urllib.request.getproxies().get(url.scheme or "")
    if not proxy or urllib.request.proxy_bypass(url.netloc or ""):
        return "", ""
    parts = urllib3.util.parse_url(proxy if "://" in proxy else f"http://{proxy}")
    return f"{parts.scheme}://{parts.netloc}", unquote(parts.auth or "")


def first_cause(error: BaseException) -> BaseException:
    """Return the system's error, which urllib3 wraps in the descriptions of its objects."""
    while inner := error.__cause__ or next((part for part in error.args if isinstance(part, BaseException)), None):
        error = inner
    return error


def reason_of(error: BaseException) -> str:
    """Describe a failed request in one line, without its URL."""
    cause = first_cause(error)
    if isinstance(cause, ssl.SSLCertVerificationError):  # its own text names a line of Python's source
        return f"certificate verify failed: {cause.verify_message}"
    if isinstance(cause, http.client.BadStatusLine) and not isinstance(cause, OSError):  # it quotes the other side
        return "no valid HTTP response"
    if isinstance(cause, urllib3.exceptions.IncompleteRead):
        return f"ended after {cause.partial} of {cause.partial + cause.expected} bytes"
    text = (cause.strerror if isinstance(cause, OSError) else None) or str(cause) or type(cause).__name__
    return " ".join(text.split())
