"""Every response has the security headers."""

from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Route

from gateway.web.app import HEADERS, Headers
from tests.support.process.asgi import call


def test_responses_have_security_headers_and_are_not_cached() -> None:
    app = Headers(Starlette(routes=[Route("/", PlainTextResponse("x"))]))
    for path in ("/", "/nothing"):
        answer = call(app, path)
        assert {name: answer.headers[name] for name in HEADERS} == HEADERS
        assert answer.headers["cache-control"] == "no-store"


def test_content_security_policy_forbids_inline_code_and_framing() -> None:
    policy = HEADERS["content-security-policy"]
    assert "unsafe" not in policy
    assert policy.startswith("default-src 'none';")
    assert "frame-ancestors 'none'" in policy


def test_static_files_may_be_cached_with_revalidation() -> None:
    app = Headers(Starlette(routes=[Route("/static/app.css", PlainTextResponse("x"))]))
    assert call(app, "/static/app.css").headers["cache-control"] == "no-cache"
