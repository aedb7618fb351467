"""Screenshots in light and dark mode, at phone and desktop sizes. They are saved below FOREBAY_PICTURES, if set."""

import base64
import os
from pathlib import Path
from typing import Any, Final

import pytest

from tests.browser.conftest import WIDTHS, Stand, visit
from tests.browser.test_page import NODE_PAGE

WHERE: Final = os.environ.get("FOREBAY_PICTURES", "")
SEEN: Final = {
    "overview": "/",
    "sessions": "/sessions",
    "session": "/session?id=historian-away",
    "flows": "/flows",
    "sparkplug": "/sparkplug",
    "node": NODE_PAGE,
    "uplinks": "/uplinks",
    "settings": "/settings",
    "log": "/log",
    "change": "/settings",
}
# of these docs/how-to/monitor.md shows the first screen
SHOWN: Final = ("overview-1280-light", "overview-360-dark", "flows-1280-light", "node-1280-dark", "change-1280-light")
SOMETHING_HELD: Final = "() => Number(document.querySelector('.held b').textContent.replaceAll(',', '')) > 500"


@pytest.mark.parametrize("width", WIDTHS)
@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_screenshot_is_taken_of_each_page(
    browser: Any, stand: Stand, login: Any, width: int, scheme: str, tmp_path: Path
) -> None:
    folder = Path(WHERE or tmp_path)
    for kind in ("screenshots", "pictures"):
        (folder / kind).mkdir(parents=True, exist_ok=True)
    pages = visit(browser, width, login, color_scheme=scheme)
    page = next(pages)
    # all of them for the docs; else only what shows that a picture can be made
    for name, path in SEEN.items() if WHERE else [("overview", SEEN["overview"])]:
        page.goto(stand.address + path)
        page.wait_for_function("() => document.querySelector('#view, form.setting, main .card, main details') !== null")
        if WHERE and name == "overview":
            page.wait_for_function(SOMETHING_HELD, timeout=120_000)
        if name == "change":
            page.locator("summary", has_text="mqtt").click()
            page.get_by_label("mqtt.max_inflight").fill("64")
            page.get_by_role("button", name="Review changes").click()
            page.get_by_role("heading", name="Change these settings?").wait_for()
        picture = f"{name}-{width}-{scheme}"
        if picture in SHOWN:
            shot = page.context.new_cdp_session(page).send("Page.captureScreenshot", {"format": "webp", "quality": 85})
            (folder / "pictures" / f"{picture}.webp").write_bytes(base64.b64decode(shot["data"]))
        png = page.screenshot(path=str(folder / "screenshots" / f"{picture}.png"), full_page=True)
        assert png.startswith(b"\x89PNG")
        assert int.from_bytes(png[16:20], "big") == width
    next(pages, None)
