"""The list of pages, and the checks that every page must pass."""

import json
from pathlib import Path
from typing import Any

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
# It leaves out the rules that cannot find anything serious, and the rest of the result, which takes long to transfer.
AXE_RUN = """async () => {
  const slight = axe._audit.rules.filter((rule) => ["minor", "moderate"].includes(rule.impact));
  const rules = Object.fromEntries(slight.map((rule) => [rule.id, { enabled: false }]));
  return (await axe.run(document, { resultTypes: ["violations"], rules })).violations;
}"""


def see(page: Any, text: str) -> None:
    """Wait for a text in a page or an element, and then for the rest of that page, with its style sheet and scripts."""
    found = page.get_by_text(text).first
    found.wait_for()
    found.page.wait_for_load_state()


def serious(page: Any, script: Path, path: str) -> None:
    """Return serious accessibility violations, with all sections expanded. Nothing may overflow the screen."""
    page.wait_for_load_state()  # the text is there before the style sheet
    page.evaluate("document.querySelectorAll('details').forEach((one) => { one.open = true; })")
    width = page.viewport_size["width"]
    assert page.evaluate("document.documentElement.scrollWidth") <= width, f"{path} is wider than the screen"
    page.add_script_tag(path=str(script))
    found = page.evaluate(AXE_RUN)
    bad = [
        (one["id"], [node["html"] for node in one["nodes"]][:3])
        for one in found
        if one["impact"] in ("serious", "critical")
    ]
    assert bad == [], f"{path}: {json.dumps(bad, indent=1)}"
