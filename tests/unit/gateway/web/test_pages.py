"""Login, forms and the page frame."""

from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from starlette.requests import Request

from gateway.broker.net.control import CommandError
from gateway.web import pages
from gateway.web.page_state import PageState
from gateway.web.pages import FORM_BYTES_MAX, own_path
from gateway.web.views import times
from tests.support.process import asgi
from tests.unit.gateway.web.reports import session
from tests.unit.gateway.web.rig import FAR, Rig

ROW = session("orphan", subscriptions=[{"filter": "t/#", "qos": 1}])


async def logged_in(rig: Rig) -> None:
    rig.passwords.add("ann", b"right")
    said = await rig.post("/login", form={"user": "ann", "password": "right", "to": "/log"}, **FAR)
    assert (said.status, said.headers["location"]) == (303, "/log")


async def test_login_grants_access_to_every_page_until_logout(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        await logged_in(rig)
        page = await rig.get("/", **FAR)
        assert page.status == 200
        assert "Log out" in page.text
        kept = rig.cookie
        assert (await rig.post("/logout", **FAR)).status == 303
        rig.cookie = kept
        assert (await rig.get("/", **FAR)).status == 303


async def test_failed_login_is_shown_and_logged_without_the_password(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        rig.passwords.add("ann", b"right")
        for _ in range(5):
            said = await rig.post("/login", form={"user": "ann", "password": "a secret guess"}, **FAR)
            assert said.status == 401
            assert "Wrong user name or password" in said.text
        assert (await rig.post("/login", form={"user": "ann", "password": "right"}, **FAR)).status == 429
        assert "10.0.0.5 failed to log in" in rig.text.getvalue()
        assert "guess" not in rig.text.getvalue()


async def test_login_page_explains_how_to_add_the_first_user(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        assert "forebay user add" in (await rig.get("/login", **FAR)).text
        rig.passwords.add("ann", b"right")
        assert "forebay user add" not in (await rig.get("/login", **FAR)).text


@pytest.mark.parametrize(
    ("to", "path"),
    [
        ("/sessions", "/sessions"),
        ("/node?id=a/b&asked=1", "/node?id=a/b&asked=1"),
        ("https://evil.example/", "/"),
        ("//evil.example/", "/"),
        ("/\\evil.example/", "/"),
        ("//[", "/"),
        ("/\\/evil.example/", "/"),
        ("sessions", "/"),
        ("javascript:alert(1)", "/"),
        ("/a\r\nset-cookie: x", "/"),
        ("", "/"),
    ],
)
def test_login_does_not_redirect_to_another_site(to: str, path: str) -> None:
    assert own_path(to) == path


async def test_client_supplied_names_are_escaped(tmp_path: Path) -> None:
    evil = '"><script>alert(1)</script>'
    async with Rig(tmp_path) as rig:
        rig.answers["report"]["sessions"] = [session(evil)]
        rig.answers["report"]["log"] = [[1, 0, "info", evil]]
        rig.answers["session"] = session(evil, subscriptions=[{"filter": evil, "qos": 0}])
        rig.answers["sparkplug_nodes"] = CommandError(evil)
        for path in ("/sessions", "/session?id=x", "/log", "/sparkplug", "/session/end?id=%22%3E%3Cscript%3E"):
            said = await rig.get(path)
            assert said.status == 200
            assert "<script>alert" not in said.text
            assert "<script>\n" not in said.text
            assert "&lt;script&gt;" in said.text


async def test_session_is_removed_after_confirmation(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        rig.answers |= {"session": ROW, "remove": True}
        asks = await rig.get("/session/end?id=orphan")
        assert "15 queued messages will be deleted" in asks.text
        assert [one["cmd"] for one in rig.asked if one["cmd"] == "remove"] == []
        said = await rig.post("/session/end", form={"id": "orphan"})
        assert (said.status, said.headers["location"]) == (303, "/sessions")
        assert {"cmd": "remove", "client_id": "orphan"} in rig.asked
        assert 'sessions.remove client_id="orphan" by a local browser from 127.0.0.1' in rig.text.getvalue()


async def test_broker_refusal_is_shown(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        rig.answers["session"] = CommandError("no session of nobody")
        assert "no session of nobody" in (await rig.get("/session?id=nobody")).text
        said = await rig.post("/session/end", form={"id": "nobody"})
        assert said.status == 409
        assert "no session of nobody" in said.text
        rig.answers["sparkplug_rebirth"] = CommandError("g/e is not connected")
        assert "g/e is not connected" in (await rig.post("/node/rebirth", form={"id": "g/e"})).text


async def test_rebirth_request_is_sent_and_logged_with_the_user(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        rig.answers["sparkplug_rebirth"] = True
        await logged_in(rig)
        said = await rig.post("/node/rebirth", form={"id": "g/e 1"}, **FAR)
        assert (said.status, said.headers["location"]) == (303, "/node?id=g/e%201&asked=1")
        assert {"cmd": "sparkplug_rebirth", "node": "g/e 1"} in rig.asked
        assert 'nodes.rebirth node="g/e 1" by the user ann from 10.0.0.5' in rig.text.getvalue()


async def test_oversized_form_is_refused(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        said = await rig.post("/settings/review", form={"set.listen": "x" * FORM_BYTES_MAX})
        assert said.status == 413
        assert (await rig.post("/login", form={str(number): "" for number in range(2001)})).status == 413


@pytest.mark.parametrize("host", ["[", "[x]", "a:b"])
async def test_a_malformed_host_header_causes_no_server_error(tmp_path: Path, host: str) -> None:
    async with Rig(tmp_path) as rig:
        for path in ("/", "/login", "/api/v1/status"):
            assert (await rig.get(path, headers={"host": host})).status < 500


async def test_unfinished_form_upload_times_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pages, "FORM_S", 0.05)
    async with Rig(tmp_path) as rig:
        assert (await rig.post("/settings/review", unfinished=True)).status == 408


async def test_every_page_reports_an_unreachable_broker(tmp_path: Path) -> None:
    async with Rig(tmp_path, broker=False) as rig:
        for path in ("/", "/sessions", "/session?id=x", "/flows", "/sparkplug", "/node?id=a/b", "/log", "/uplinks"):
            said = await rig.get(path)
            assert said.status == 200
            assert "is not responding" in said.text


async def test_navigation_marks_the_current_page(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        text: Any = (await rig.get("/sessions")).text
        assert text.count('aria-current="page"') == 1
        assert '<a href="/sessions" aria-current="page">' in text


async def test_local_browser_is_offered_a_login_that_returns_to_its_page(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        assert 'href="/login?to=/destinations">Log in' in (await rig.get("/destinations")).text
        assert 'href="/login' not in (await rig.get("/login")).text


async def test_export_takes_the_selection_of_the_page_and_the_format_of_its_path():
    handlers = pages.PageHandlers(Mock())
    handlers.run = AsyncMock(return_value=None)
    path = "/history.jsonl?from=1769860800000&to=1769860900000&source=+oven&topic="
    await handlers.history_file(Request(asgi.scope(path)), Mock(), {})
    assert handlers.run.call_args.kwargs == {
        "since": "1769860800000",
        "until": "1769860900000",
        "source": "oven",
        "topic": "#",
        "format": "jsonl",
        "zone": times.zone_name(),
        "refuse_empty": True,
    }


@pytest.mark.parametrize(("method", "user"), [("GET", "ann"), ("POST", "")])
async def test_only_a_login_confirms_a_listener_and_only_a_form_empties_the_cache(monkeypatch, method, user):
    state = Mock(
        poll=AsyncMock(),
        saved=AsyncMock(),
        judged=AsyncMock(),
        is_small=AsyncMock(),
        status_line=AsyncMock(spec=PageState.status_line),
    )
    state.access.visitor.return_value = Mock(user=user, fresh=False)
    state.access.only_views.return_value = False
    monkeypatch.setattr(pages, "names", Mock())
    connection = Mock(is_trusted=False)
    scope = asgi.scope("/", method=method) | {"state": {"connection": connection}}
    await pages.Guard(state).wrap(AsyncMock())(Request(scope, AsyncMock(return_value={"type": "http.request"})))
    assert (state.runner.reached.called, state.forget.called) == (bool(user), method == "POST")
    assert connection.is_trusted


@pytest.mark.parametrize(
    ("path", "status", "text"),
    [("/nowhere", 404, "leads to no page"), ("/history.csv?topic=a/%23/b", 422, "expected a topic filter")],
)
async def test_an_unknown_address_and_a_bad_export_get_a_page_with_a_way_back(tmp_path, path, status, text):
    async with Rig(tmp_path, config="") as rig:
        said = await rig.get(path)
    assert said.status == status and text in said.text and ">Back</a>" in said.text
