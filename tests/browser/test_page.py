"""The status page in a real Chromium, at phone and desktop sizes."""

import re
from pathlib import Path
from typing import Any

import pytest

from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import STORED_VIEWER, Access
from tests.browser import chromium
from tests.browser.conftest import PASSWORD, USER, Stand, new_context, sign_in, visit
from tests.browser.pages import PAGES, accessible, follow, see
from tests.browser.plant import NODE
from tests.support.mqtt.wire import Wire
from tests.support.peers.required import require
from tests.support.process.status_page import broker_with_page
from tests.support.process.waiting import wait_for
from tests.support.sparkplug.replay_rig import control

BYTES_MAX = 175_000


def number(page: Any, selector: str) -> float:
    return float(page.locator(selector).first.inner_text().replace(",", ""))


# Coming in


def test_wrong_password_is_refused(stranger: Any, stand: Stand) -> None:
    sign_in(stranger, stand, USER, "wrong")
    see(stranger, "Wrong user name or password")
    assert stranger.title().startswith("Log in")
    stranger.goto(f"{stand.address}/settings")
    assert stranger.title().startswith("Log in")


def test_login_returns_to_the_requested_page_and_logout_ends_the_session(stranger: Any, stand: Stand) -> None:
    stranger.goto(f"{stand.address}/sessions")
    stranger.get_by_label("User").fill(USER)
    stranger.get_by_label("Password").fill(PASSWORD)
    stranger.get_by_role("button", name="Log in").click()
    stranger.get_by_role("heading", name="Sessions").wait_for()
    stranger.wait_for_load_state()  # until then, the stylesheet may not have hidden the menu
    if (menu := stranger.get_by_role("button", name="Menu")).is_visible():
        menu.click()
    stranger.get_by_role("button", name=re.compile("Log out")).click()
    stranger.get_by_role("heading", name="Log in").wait_for()


# What it shows


def test_status_page_numbers_update_live(visitor: Any, stand: Stand) -> None:
    visitor.goto(stand.address)
    visitor.wait_for_function("() => Number(document.querySelector('.in .big b').textContent) > 1")
    held = number(visitor, ".held b")
    visitor.wait_for_function(
        "was => Number(document.querySelector('.held b').textContent.replaceAll(',', '')) > was", arg=held
    )
    assert visitor.locator(".flow .spark polyline").count() == 1


def test_queue_length_updates_live_without_losing_the_keyboard_focus(
    browser: Any, stand: Stand, login: Any, width: int
) -> None:
    pages = visit(browser, width, login)  # not the shared tab, which would keep the script for every later test
    visitor = next(pages)
    visitor.add_init_script("Object.defineProperty(document, 'hidden', {value: true, writable: true})")  # no updates
    visitor.goto(f"{stand.address}/sessions")
    link = visitor.get_by_role("link", name="historian-away", exact=True)
    link.evaluate("link => link.closest('tr').parentNode.append(link.closest('tr'))")  # the next update moves it back
    link.focus()
    visitor.evaluate("document.hidden = false; document.dispatchEvent(new Event('visibilitychange'))")
    cell = "[data-key='s-historian-away'] td[data-label='Queued'] b"
    was = visitor.locator(cell).inner_text()
    visitor.wait_for_function("([cell, was]) => document.querySelector(cell).textContent !== was", arg=[cell, was])
    assert visitor.evaluate("document.activeElement.textContent") == "historian-away"
    visitor.keyboard.press("Enter")
    visitor.get_by_role("heading", name="historian-away").wait_for()
    see(visitor, "plant/#")
    next(pages, None)


def test_node_values_update_live_and_a_rebirth_request_reaches_the_node(visitor: Any, stand: Stand) -> None:
    visitor.goto(f"{stand.address}/sparkplug")
    visitor.get_by_role("link", name=NODE.partition("/")[2]).click()
    row = "[data-key='m-/Strokes'] b"
    was = visitor.locator(row).inner_text()
    visitor.wait_for_function("([row, was]) => document.querySelector(row).textContent !== was", arg=[row, was])
    commands = stand.plant.commands
    visitor.get_by_role("button", name="Request rebirth").click()
    see(visitor, "Rebirth requested.")
    wait_for(lambda: stand.plant.commands == commands + 1, "the node was not asked")


def test_live_values_of_plain_and_sparkplug_topics(visitor: Any, stand: Stand) -> None:
    visitor.goto(f"{stand.address}/values")
    for row in (r"Zone 1 18\d(\.\d)? C good \d s", r"<b>O2</b> 0 bad \d s", r"Oil temperature 6\d good \d s"):
        visitor.get_by_role("row", name=re.compile(f"^{row}$".replace("/", r"\/"))).wait_for()
    visitor.get_by_label("Find a machine, a tag or a topic").fill("oil")
    assert visitor.get_by_role("rowheader").all_inner_texts() == ["Oil temperature"]
    assert visitor.locator("#tree .fold").all_inner_texts() == ["presses 1", NODE, NODE], "group, machine and topic"
    visitor.goto(f"{stand.address}/values?filter=plant/oven/%23")
    see(visitor, "2 values")


def test_viewer_sees_live_values_and_no_action(tab: Any, stand: Stand) -> None:
    Passwords(stand.broker.data_dir / "passwd").add("wall", PASSWORD.encode())
    with (access := Access(stand.broker.data_dir / "access.toml")).change():
        access.set_role("wall", STORED_VIEWER)
    control(stand.broker, "reload_users")
    page = tab.page
    sign_in(page, stand, "wall")
    follow(page, "Live values")
    page.get_by_role("rowheader", name="Oil temperature").wait_for()
    follow(page, "Destinations")
    see(page, "Other brokers")
    assert page.get_by_role("link", name=re.compile("^Add |^Settings$")).count() == 0
    tab.reset()


def test_setting_is_saved_after_its_review(visitor: Any, stand: Stand, width: int) -> None:
    wanted = str(40 + width % 100)
    visitor.goto(f"{stand.address}/settings")
    see(visitor, "Nothing changed")
    visitor.locator("summary", has_text="mqtt").click()
    field = visitor.get_by_label("mqtt.max_inflight")
    field.fill("many")
    see(visitor, "1 change")
    visitor.get_by_role("button", name="Review changes").click()
    see(visitor, "mqtt.max_inflight: expected")
    visitor.get_by_label("mqtt.max_inflight").fill(wanted)
    before = stand.config.read_text()
    visitor.get_by_role("button", name="Review changes").click()
    expected = re.compile(f"^mqtt.max_inflight: from \\d+ to {wanted}$")
    visitor.locator("#question li", has_text=expected).wait_for()
    assert stand.config.read_text() == before
    visitor.get_by_role("button", name="Yes, apply it").click()
    see(visitor, "The changes are active.")
    assert f"max_inflight = {wanted} # as the historian asks" in stand.config.read_text()
    assert stand.config.read_text().startswith("# The gateway of hall 3.")


def test_log_page_shows_the_broker_log(visitor: Any, stand: Stand) -> None:
    visitor.goto(f"{stand.address}/log")
    see(visitor, "listening on")


def test_pages_show_broker_down_and_up_again(browser: Any, tmp_path: Path) -> None:
    broker, page = broker_with_page(tmp_path / "data")
    pages = visit(browser, 360, None)
    visitor = next(pages)
    with broker:
        page.wait()
        visitor.goto(f"http://127.0.0.1:{page.port}/")
        visitor.get_by_role("heading", name="Queued", exact=True).wait_for()
        report, topics = visitor.context.new_page(), visitor.context.new_page()
        report.goto(f"{visitor.url}report")
        topics.goto(f"{visitor.url}topics")
        see(topics, "Watching #")
        broker.kill9()
        for one in (visitor, report, topics):
            see(one.locator("#state"), "No connection to the gateway")
        broker.start()
        for one in (visitor, report, topics):
            see(one.locator("#state"), "nothing is stored")
        with Wire.connect(broker.port, "plc") as plc:
            plc.publish_done("line/again", b"1", retain=True)
        see(topics, "line/again")
    visitor.context.close()


def test_form_keeps_what_was_typed_when_the_login_ends(browser: Any, stand: Stand) -> None:
    context = new_context(browser)
    form, overview = context.new_page(), context.new_page()
    sign_in(form, stand)
    form.get_by_role("heading", name="Overview").wait_for()
    form.goto(f"{stand.address}/uplinks/add")
    form.get_by_label("Name", exact=True).fill("typed")
    form.get_by_label("Addresses").fill("nonsense")
    form.get_by_label("Topics to send").fill("line/#")
    overview.goto(stand.address)
    overview.evaluate("dispatchEvent(new Event('pagehide'))")  # like a tab in the background
    overview.evaluate("fetch('/logout', {method: 'POST', body: new URLSearchParams(new FormData(document.forms[0]))})")
    see(form, "Logged out")
    form.get_by_role("button", name="Add the broker").click()
    overview.evaluate("dispatchEvent(new Event('pageshow'))")
    overview.get_by_role("heading", name="Log in").wait_for()
    sign_in(context.new_page(), stand)  # the reload of the overview could still interrupt a navigation in its tab
    form.get_by_text("Logged out").wait_for(state="detached")
    form.get_by_role("button", name="Add the broker").click()
    see(form, "Addresses: ")
    assert form.get_by_label("Name", exact=True).input_value() == "typed"
    context.close()


# For everybody


def test_pages_can_be_used_by_keyboard_alone(stranger: Any, stand: Stand) -> None:
    def focused() -> str:
        found: str = stranger.evaluate(
            "(e => e.getAttribute('aria-label') || e.labels?.[0]?.textContent || e.textContent.trim())"
            "(document.activeElement)"
        )
        return found

    def tab_to(name: str, most: int = 40) -> None:
        stranger.wait_for_load_state()  # the style sheet and the scripts change what can get the focus
        for _ in range(most):
            stranger.keyboard.press("Tab")
            if focused().startswith(name):
                outline = stranger.evaluate("getComputedStyle(document.activeElement).outlineStyle")
                assert outline != "none", name
                return
        raise AssertionError(f"no way to {name}")

    def tab_to_page(name: str) -> None:
        stranger.wait_for_load_state()
        if stranger.get_by_role("button", name="Menu").is_visible():
            tab_to("Menu")
            stranger.keyboard.press("Enter")
        tab_to(name)

    stranger.goto(stand.address)
    stranger.wait_for_function("() => document.activeElement !== document.body")  # autofocus waits for a frame
    assert focused() == "User"
    stranger.keyboard.type(USER)
    tab_to("Password", 1)
    stranger.keyboard.type(PASSWORD)
    stranger.keyboard.press("Enter")
    stranger.get_by_role("heading", name="Overview").wait_for()
    tab_to("Skip to content", 1)
    stranger.keyboard.press("Enter")
    assert stranger.evaluate("document.activeElement.id") == "main"
    stranger.goto(stand.address)
    tab_to_page("Sources")
    stranger.keyboard.press("Enter")
    stranger.get_by_role("heading", name="Sources", exact=True).wait_for()
    tab_to("More")
    stranger.keyboard.press("Enter")
    tab_to("Sparkplug")
    stranger.keyboard.press("Enter")
    stranger.get_by_role("heading", name="Sparkplug nodes").wait_for()
    tab_to("press 7")
    stranger.keyboard.press("Enter")
    stranger.get_by_role("heading", name=NODE).wait_for()
    tab_to("Request rebirth")
    stranger.keyboard.press("Space")
    see(stranger, "Rebirth requested.")
    tab_to_page("Settings")
    stranger.keyboard.press("Enter")
    stranger.get_by_role("heading", name="Settings", exact=True).wait_for()
    tab_to("log ", 80)  # the group, behind the tabs, the common settings and the other groups
    stranger.keyboard.press("Enter")
    tab_to("log.format")
    stranger.keyboard.press("ArrowDown")
    tab_to("Review changes")
    stranger.keyboard.press("Enter")
    stranger.get_by_role("heading", name="Review the changes.").wait_for()
    tab_to("Cancel")
    stranger.keyboard.press("Enter")
    stranger.get_by_role("heading", name="Settings", exact=True).wait_for()
    tab_to_page("Log out")
    stranger.keyboard.press("Enter")
    stranger.get_by_role("heading", name="Log in").wait_for()


@pytest.mark.parametrize("paths", [PAGES, PAGES[::4]], ids=["all pages", "some pages"])
@pytest.mark.parametrize(("width", "scheme"), [(390, "dark"), (1280, "light")])
def test_axe_finds_no_accessibility_violation(
    browser: Any, stand: Stand, login: Any, width: int, scheme: str, paths: tuple[str, ...]
) -> None:
    script = chromium.axe()
    if isinstance(script, str):
        require(missing=script)
    pages = visit(browser, width, login, color_scheme=scheme, bypass_csp=True)
    page = next(pages)
    for path in [*paths, "/session/end?id=historian-away", "/manual/fix/troubleshoot.html"]:
        page.goto(stand.address + path)
        accessible(page, script, path)
    page.goto(f"{stand.address}/settings")
    page.locator("summary", has_text="mqtt").click()
    page.get_by_label("mqtt.max_inflight").fill(str(width // 10 + len(paths)))
    page.get_by_role("button", name="Review changes").click()
    see(page, "Nothing is saved yet.")
    accessible(page, script, "/settings/review")
    page.get_by_role("button", name="Yes, apply it").click()
    see(page, "The settings are saved.")
    accessible(page, script, "/settings/save")
    page.context.clear_cookies()
    sign_in(page, stand, USER, "wrong")
    see(page, "Wrong user name or password")
    accessible(page, script, "/login")
    next(pages, None)


@pytest.mark.parametrize("width", [1280])
def test_each_page_with_its_resources_stays_below_the_size_limit(visitor: Any, stand: Stand) -> None:
    cdp = visitor.context.new_cdp_session(visitor)
    cdp.send("Network.enable")
    cdp.send("Network.setCacheDisabled", {"cacheDisabled": True})
    for path in PAGES:
        visitor.goto(stand.address + path)
        sizes = visitor.evaluate(
            """() => ["navigation", "resource"].flatMap((type) => performance.getEntriesByType(type))
              .filter((one) => !one.name.includes("/live")).map((one) => [one.name, one.decodedBodySize])"""
        )
        assert len(sizes) >= 3 and all(size for _, size in sizes), sizes
        assert sum(size for _, size in sizes) < BYTES_MAX, sizes
    cdp.detach()


def test_many_open_pages_all_update(browser: Any, stand: Stand, login: Any) -> None:
    context = new_context(browser, storage_state=login)
    pages = [context.new_page() for _ in range(5)]
    for page in pages:
        page.goto(stand.address)
    for page in pages:
        was = number(page, ".held b")
        page.wait_for_function(
            "was => Number(document.querySelector('.held b').textContent.replaceAll(',', '')) > was", arg=was
        )
    context.close()
