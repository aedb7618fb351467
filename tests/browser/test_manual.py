"""The gateway serves the manual, and its search works under the content security policy."""

from typing import Any

from tests.browser.conftest import Stand


def test_help_opens_the_section_of_the_page(visitor: Any, stand: Stand) -> None:
    visitor.goto(f"{stand.address}/resend")
    visitor.goto(
        stand.address + visitor.get_by_role("link", name="Help", exact=True, include_hidden=True).get_attribute("href")
    )
    visitor.get_by_role("heading", name="Resend a period", level=1).wait_for()
    assert visitor.evaluate("document.documentElement.scrollWidth <= innerWidth")


def test_search_finds_a_section_without_a_login(stranger: Any, stand: Stand) -> None:
    stranger.goto(f"{stand.address}/manual/")
    stranger.get_by_role("searchbox").fill("Excel: how do I export a period to a spreadsheet?")
    stranger.keyboard.press("Enter")
    stranger.locator("#results a").first.click()
    assert "Export" in stranger.locator(":target").inner_text()
