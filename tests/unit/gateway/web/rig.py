"""The web application in front of a scripted broker."""

import io
import time
import urllib.parse
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, Self, final

import pytest
from starlette.routing import BaseRoute

from gateway.broker.net.control import CommandError, ControlProtocol, ControlServer
from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access as AccessFile
from gateway.common.settings.table import SettingsOrigins, load
from gateway.common.util.log import Log
from gateway.manage.machines.source_directory import NO_FACTS
from gateway.web.access import COOKIE, Access, Roles
from gateway.web.access_log import AccessLog
from gateway.web.app import ROUTE_GROUPS, application
from gateway.web.control import Control
from gateway.web.logouts import Logouts
from gateway.web.page_state import PageState
from gateway.web.poll import Poll
from tests.support.process.asgi import Said, called
from tests.unit.gateway.web.reports import part, report

FAR = {"client": "10.0.0.5", "server": "10.0.0.1"}


@final
class Rig:
    """The web application with a scripted broker, as an async context manager. ``answers`` maps commands to the
    broker's responses; an exception there is a refusal.
    """

    def __init__(self, folder: Path, *sets: str, config: str | None = None, broker: bool = True) -> None:
        self.config = folder / "forebay.toml"
        if config is not None:
            self.config.write_text(config)
        sources = SettingsOrigins(self.config if config is not None else None, (f"data_dir={folder}", *sets))
        settings = load(sources, {})
        self.passwords = Passwords(settings.passwords)
        self.answers: dict[str, Any] = {"report": report(), "reload": [], "source_facts": NO_FACTS}
        self.asked: list[dict[str, Any]] = []
        self.text = io.StringIO()
        self.cookie = ""
        path = settings.control_socket
        settings.access_file.write_text('[roles]\nann = "operator"\nmonitor = "application"\n')
        roles = Roles(AccessFile(settings.access_file))
        access = Access(
            self.passwords,
            roles,
            b"k" * 32,
            settings.http_login == "always",
            time.monotonic,
            AccessLog(folder, Log(self.text)),
            Logouts(folder, Log(self.text)),
        )
        self._controls = [Control(path), Control(path)]
        self.site = PageState(settings, access, Poll(self._controls[0]), self._controls[1], Log(self.text))
        self.app = application(self.site)
        self._path, self._broker = path, broker
        self._server: ControlServer | None = None

    def all_routes(self) -> list[BaseRoute]:
        """List the routes, also those that no request has loaded yet."""
        at_start = application(self.site)._app.routes
        return [*at_start, *(route for group in ROUTE_GROUPS for route in group.load(self.site))]

    async def __aenter__(self) -> Self:
        if self._broker:
            self._server = await ControlServer.start(self._path, self._command)
        return self

    async def __aexit__(self, *_: object) -> None:
        await part(self._controls[1])
        await part(self._controls[0], self._server)
        self.site.access.close()
        self.site.runner.close()

    def _command(self, command: dict[str, Any], _: ControlProtocol) -> Any:
        self.asked.append(command)
        answer = self.answers.get(command["cmd"], CommandError(f"no such command: {command['cmd']}"))
        if isinstance(answer, Exception):
            raise answer
        return answer

    async def get(self, path: str, **more: Any) -> Said:
        return await self._keep(await called(self.app, path, headers=self._headers(more), **more))

    async def post(self, path: str, token: Any = None, form: Any = None, **more: Any) -> Said:
        """Post a form with the page's CSRF token, unless another is given."""
        unfinished = more.pop("unfinished", False)
        fields = {"token": await self.token(**more) if token is None else token, **(form or {})}
        body = urllib.parse.urlencode(fields).encode()
        return await self._keep(
            await called(self.app, path, body, unfinished, method="POST", headers=self._headers(more), **more)
        )

    async def token(self, **more: Any) -> str:
        """Get the CSRF token from the login page, which needs no authentication."""
        text = (await self.get("/login", **more)).text
        return text.partition('name="token" value="')[2].partition('"')[0]

    def _headers(self, more: dict[str, Any]) -> dict[str, str]:
        return {**({"cookie": self.cookie} if self.cookie else {}), **more.pop("headers", {})}

    async def _keep(self, said: Said) -> Said:
        cookie = said.headers.get("set-cookie", "")
        if cookie.startswith(COOKIE):
            self.cookie = cookie.partition(";")[0]
        return said


@pytest.fixture
async def rig(tmp_path: Path) -> AsyncIterator[Rig]:
    """The application with the admin ``boss`` logged in, and a user without a role."""
    async with Rig(tmp_path, config="") as made:
        made.answers["reload_users"] = []
        access = AccessFile(tmp_path / "access.toml")
        with access.change():
            access.set_role("boss", "admin")
        for name in ("boss", "roleless"):
            made.passwords.add(name, b"long enough")
        await made.post("/login", form={"user": "boss", "password": "long enough"})
        yield made
