"""Fixtures: one gateway with simulated traffic, one browser, and a tab that tests share."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access
from gateway.common.base.acl import OPERATOR
from tests.browser import chromium
from tests.browser.plant import SimulatedTraffic
from tests.support.peers.required import require
from tests.support.process.harness import Broker, free_port
from tests.support.process.status_page import WAIT_S, Page, broker_with_page

WIDTHS = (390, 1280)
USER, PASSWORD = "ann", "correct horse"
CONFIG = """\
# The gateway of hall 3.

[mqtt]
# With 32 it needed nine minutes for what had come in a night, with 40 seven; above 64 its own database does not keep \
up (measured in May, with both presses running).
max_inflight = 40 # as the historian asks
"""


class Stand(NamedTuple):
    broker: Broker
    page: Page
    plant: SimulatedTraffic
    config: Path
    ws: int  # port of the WebSocket listener

    @property
    def address(self) -> str:
        return f"http://127.0.0.1:{self.page.port}"


class Tab(NamedTuple):
    page: Any
    wrong: list[str]

    def check(self) -> None:
        """Fail on any error, blocked resource or external request, except for the refusals that tests provoke."""
        found = [text for text in self.wrong if not re.search(r"status of 4\d\d", text)]
        self.wrong.clear()
        assert found == []

    def reset(self) -> None:
        self.page.goto("about:blank")
        self.page.context.clear_cookies()
        self.check()


@pytest.fixture(scope="package")
def browser() -> Iterator[Any]:
    require(missing=chromium.missing())
    with chromium.running() as found:
        yield found


@pytest.fixture(scope="package")
def stand(browser: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stand]:
    folder = tmp_path_factory.mktemp("stand")
    config = folder / "forebay.toml"
    config.write_text(CONFIG)
    ws = free_port()
    settings = {"http.login": "always", "allow_anonymous": "true", "listeners.ws": f"127.0.0.1:{ws}"}
    broker, page = broker_with_page(folder / "data", settings, arguments=["--config", str(config)])
    broker.data_dir.mkdir()
    Passwords(broker.data_dir / "passwd").add(USER, PASSWORD.encode())
    access = Access(broker.data_dir / "access.toml")
    with access.change():
        access.roles[USER] = OPERATOR
    with broker:
        page.wait()
        plant = SimulatedTraffic(broker.port).start()
        yield Stand(broker, page, plant, config, ws)
        plant.close()
        assert "Traceback" not in broker.log()


@pytest.fixture(scope="package")
def tab(browser: Any) -> Iterator[Tab]:
    """Opening a browser context takes longer than most tests."""
    opened = open_tab(browser, max(WIDTHS), None)
    yield opened
    opened.page.context.close()


@pytest.fixture(scope="package")
def login(stand: Stand, tab: Tab) -> Any:
    """The browser's storage state after a login."""
    sign_in(tab.page, stand)
    tab.page.get_by_role("heading", name="Overview").wait_for()
    kept = tab.page.context.storage_state()
    tab.reset()
    return kept


@pytest.fixture(params=WIDTHS, ids=lambda width: f"{width} px")
def width(request: pytest.FixtureRequest) -> int:
    found: int = request.param
    return found


@pytest.fixture
def stranger(tab: Tab, width: int) -> Iterator[Any]:
    """A page without cookies."""
    tab.page.set_viewport_size({"width": width, "height": 800})
    yield tab.page
    tab.reset()


@pytest.fixture
def visitor(login: Any, stranger: Any) -> Any:
    """A page of a logged-in user."""
    stranger.context.add_cookies(login["cookies"])
    return stranger


def new_context(browser: Any, **options: Any) -> Any:
    # Without a graphics card, the tank's animation keeps a core busy.
    context = browser.new_context(reduced_motion="reduce", **options)
    context.set_default_timeout(1000 * WAIT_S)
    return context


def open_tab(browser: Any, width: int, login: Any, **more: Any) -> Tab:
    page = new_context(browser, viewport={"width": width, "height": 800}, storage_state=login, **more).new_page()
    wrong: list[str] = []
    page.on("console", lambda message: wrong.append(message.text) if message.type in ("error", "warning") else None)
    page.on("pageerror", lambda error: wrong.append(str(error)))
    page.on("request", lambda request: wrong.append(request.url) if not own(request.url) else None)
    return Tab(page, wrong)


def visit(browser: Any, width: int, login: Any, **more: Any) -> Iterator[Any]:
    """Open a page in a browser context of its own."""
    opened = open_tab(browser, width, login, **more)
    yield opened.page
    opened.page.context.close()
    opened.check()


def own(url: str) -> bool:
    return url.startswith(("http://127.0.0.1:", "https://127.0.0.1:", "data:"))


def sign_in(page: Any, stand: Stand, user: str = USER, password: str = PASSWORD) -> None:
    page.goto(stand.address)
    page.get_by_label("User").fill(user)
    page.get_by_label("Password").fill(password)
    page.get_by_role("button", name="Log in").click()
