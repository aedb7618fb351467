"""Fixtures: one gateway with simulated traffic, one browser, and a new browser context for each test."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from gateway.auth.passwords import Passwords
from gateway.auth.policy import Access
from gateway.core.base.acl import OPERATOR
from tests.browser import chromium
from tests.browser.plant import Plant
from tests.support.process.harness import Broker, free_port
from tests.support.process.status_page import Page, broker_with_page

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
    plant: Plant
    config: Path
    ws: int  # port of the WebSocket listener

    @property
    def address(self) -> str:
        return f"http://127.0.0.1:{self.page.port}"


@pytest.fixture(scope="package")
def browser() -> Iterator[Any]:
    why = chromium.missing()
    if why:
        pytest.skip(why)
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
        plant = Plant(broker.port).start()
        yield Stand(broker, page, plant, config, ws)
        plant.close()
        assert "Traceback" not in broker.log()


@pytest.fixture(scope="package")
def login(stand: Stand, browser: Any) -> Any:
    """The browser's storage state after a login."""
    context = browser.new_context()
    visitor = context.new_page()
    sign_in(visitor, stand)
    kept = context.storage_state()
    context.close()
    return kept


@pytest.fixture(params=WIDTHS, ids=lambda width: f"{width} px")
def width(request: pytest.FixtureRequest) -> int:
    found: int = request.param
    return found


@pytest.fixture
def stranger(browser: Any, width: int) -> Iterator[Any]:
    """A page in a new browser context, not logged in."""
    yield from visit(browser, width, None)


@pytest.fixture
def visitor(browser: Any, width: int, login: Any) -> Iterator[Any]:
    """A page of a logged-in user."""
    yield from visit(browser, width, login)


def visit(browser: Any, width: int, login: Any, **more: Any) -> Iterator[Any]:
    """Open a page, and fail on any error, blocked resource or external request."""
    context = browser.new_context(viewport={"width": width, "height": 800}, storage_state=login, **more)
    context.set_default_timeout(30_000)
    page = context.new_page()
    wrong: list[str] = []
    page.on("console", lambda message: wrong.append(message.text) if message.type in ("error", "warning") else None)
    page.on("pageerror", lambda error: wrong.append(str(error)))
    page.on("request", lambda request: wrong.append(request.url) if not own(request.url) else None)
    yield page
    context.close()
    # the browser tells of each refusal that a test provokes
    assert [text for text in wrong if not re.search(r"status of 4\d\d", text)] == []


def own(url: str) -> bool:
    return url.startswith(("http://127.0.0.1:", "https://127.0.0.1:", "data:"))


def sign_in(page: Any, stand: Stand, user: str = USER, password: str = PASSWORD) -> None:
    page.goto(stand.address)
    page.get_by_label("User").fill(user)
    page.get_by_label("Password").fill(password)
    page.get_by_role("button", name="Log in").click()
