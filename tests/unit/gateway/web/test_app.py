"""The HTTP routes."""

import asyncio
import threading
from pathlib import Path

import pytest

from gateway.web import app
from tests.support.process.waiting import until
from tests.unit.gateway.web.rig import FAR, Rig


@pytest.mark.parametrize("path", ["/static/app.css", "/static/app.js", "/static/icon.svg", "/login"])
async def test_anonymous_visitors_get_the_login_page_and_its_assets(tmp_path: Path, path: str) -> None:
    async with Rig(tmp_path) as rig:
        assert (await rig.get(path, **FAR)).status == 200


@pytest.mark.parametrize(
    "path", ["/", "/sessions", "/session?id=x", "/flows", "/uplinks", "/sparkplug", "/node?id=a/b", "/settings", "/log"]
)
async def test_unauthenticated_visitors_are_redirected_to_the_login_page(tmp_path: Path, path: str) -> None:
    async with Rig(tmp_path) as rig:
        said = await rig.get(path, **FAR)
        assert said.status == 303
        assert said.headers["location"].startswith("/login?to=/")
        assert (await rig.get(path)).status == 200


@pytest.mark.parametrize("path", ["/live?view=overview", "/metrics"])
async def test_api_clients_get_401_or_403_instead_of_a_login_redirect(tmp_path: Path, path: str) -> None:
    async with Rig(tmp_path) as rig:
        assert (await rig.get(path, **FAR)).status in (401, 403)


@pytest.mark.parametrize("path", ["/nothing", "/metrics/x", "/static/../access.py", "/static/%2e%2e/access.py"])
async def test_unknown_path_is_not_found(tmp_path: Path, path: str) -> None:
    async with Rig(tmp_path) as rig:
        assert (await rig.get(path, **FAR)).status == 404


@pytest.mark.parametrize(
    "path", ["/session/end", "/node/rebirth", "/settings/review", "/settings/save", "/logout", "/login"]
)
async def test_form_without_a_valid_csrf_token_is_refused(tmp_path: Path, path: str) -> None:
    async with Rig(tmp_path) as rig:
        for token in ("", "x" * 27):
            said = await rig.post(path, token, {"id": "a/b"})
            assert said.status == 403
        assert [one["cmd"] for one in rig.asked if one["cmd"] != "report"] == []


async def test_routes_are_loaded_once_and_beside_other_requests(tmp_path, monkeypatch):
    may_end, loads = threading.Event(), []

    def slowly(state):
        loads.append(state)
        assert may_end.wait(60)
        return app.page_routes(state)

    monkeypatch.setattr(app, "ROUTE_GROUPS", (app.RouteGroup(False, slowly),))
    async with Rig(tmp_path) as rig:
        logins = asyncio.gather(rig.get("/login", **FAR), rig.get("/login", **FAR))
        await until(lambda: loads, "nothing is loaded")
        assert (await rig.get("/healthz")).status == 200
        may_end.set()
        assert [answer.status for answer in await logins] == [200, 200]
    assert len(loads) == 1


async def test_routes_that_failed_to_load_are_tried_again(tmp_path, monkeypatch):
    faults = [OSError("too many open files")]

    def load(state):
        if faults:
            raise faults.pop()
        return app.page_routes(state)

    monkeypatch.setattr(app, "ROUTE_GROUPS", (app.RouteGroup(False, load),))
    async with Rig(tmp_path) as rig:
        with pytest.raises(OSError, match="too many open files"):
            await rig.get("/login", **FAR)
        assert (await rig.get("/login", **FAR)).status == 200
