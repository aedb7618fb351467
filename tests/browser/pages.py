"""The list of pages, and the checks that every page must pass."""

import base64
import json
import os
from pathlib import Path
from typing import Any

WHERE = os.environ.get("FOREBAY_PICTURES", "")  # the folder of the manual, if its pictures are to be taken
NODE_PAGE = "/node?id=presses/press%207"
PAGES = (
    "/",
    "/sources",
    "/source?name=presses/press%207",
    "/values",
    "/destinations",
    "/destination?name=historian-away",
    "/backlog",
    "/diagnostics",
    "/report",
    "/sessions",
    "/session?id=historian-away",
    "/flows",
    "/sparkplug",
    NODE_PAGE,
    "/topics",
    "/collectors",
    "/users",
    "/system",
    "/settings",
    "/changes",
    "/log",
)
# It leaves out the rest of the result, which takes long to transfer.
AXE_RUN = 'async () => (await axe.run(document, { resultTypes: ["violations"] })).violations'


def see(page: Any, text: str) -> None:
    """Wait for a text in a page or an element, and then for the rest of that page, with its style sheet and scripts."""
    found = page.get_by_text(text).first
    found.wait_for()
    found.page.wait_for_load_state()


def save_for_docs(page: Any, name: str) -> None:
    shot = page.context.new_cdp_session(page).send("Page.captureScreenshot", {"format": "webp", "quality": 85})
    (Path(WHERE) / "pictures" / f"{name}.webp").write_bytes(base64.b64decode(shot["data"]))


def follow(page: Any, name: str) -> None:
    """Click a link, after opening the menu that holds it: that of the pages on a phone, or the one named More."""
    link = page.get_by_role("link", name=name, exact=True, include_hidden=True).first
    if not link.is_visible():
        is_page = link.evaluate("link => Boolean(link.closest('#pages'))")
        (page.get_by_role("button", name="Menu") if is_page else page.locator(".menu summary")).click()
    link.click()
    page.wait_for_load_state()


def accessible(page: Any, script: Path, path: str) -> None:
    """Check that axe finds no violation, with all sections expanded. Nothing may overflow the screen."""
    page.wait_for_load_state()  # the text is there before the style sheet
    page.evaluate("document.querySelectorAll('details').forEach((one) => { one.open = true; })")
    width = page.viewport_size["width"]
    assert page.evaluate("document.documentElement.scrollWidth") <= width, f"{path} is wider than the screen"
    page.add_script_tag(path=str(script))
    bad = [(one["id"], [node["html"][:300] for node in one["nodes"]][:3]) for one in page.evaluate(AXE_RUN)]
    page.evaluate("document.querySelectorAll('.menu').forEach((one) => { one.open = false; })")
    assert bad == [], f"{path}: {json.dumps(bad, indent=1)}"
