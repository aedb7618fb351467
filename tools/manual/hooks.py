"""Adapt ProperDocs, the site generator, to the manual: its navigation, its kind of Markdown and its search index."""

import json
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final
from xml.etree import ElementTree

from markdown import Extension, Markdown
from markdown.blockparser import BlockParser
from markdown.util import AtomicString
from markdown_it import MarkdownIt
from properdocs.plugins import event_priority

ROOT: Final = Path(__file__).resolve().parents[2]
_COMMONMARK: Final = MarkdownIt("commonmark", {"html": False, "xhtmlOut": True}).enable("table")


class CommonMarkParser(BlockParser):
    """Reads a page as GitHub does. Python-Markdown's own parser has other rules for lists and the code in them."""

    def parseDocument(self, lines: Iterable[str]) -> Any:
        text = re.sub(r"(?m)^ *<!--.*-->$", "", "\n".join(lines))
        root = ElementTree.fromstring(f"<div>{_COMMONMARK.render(text)}</div>")
        for element in root.iter():
            # Python-Markdown does not look for markup in an AtomicString.
            element.text = AtomicString(element.text or "")
            element.tail = AtomicString(element.tail or "")
            if element.attrib.pop("style", "") == "text-align:right":  # the content security policy forbids styles
                element.set("class", "right")
            if element.tag in ("pre", "table"):
                element.set("tabindex", "0")  # to scroll it with the keyboard
        return ElementTree.ElementTree(root)


class CommonMark(Extension):
    def extendMarkdown(self, md: Markdown) -> None:
        md.parser = CommonMarkParser(md)
        for name in ("fenced_code_block", "html_block"):
            md.preprocessors.deregister(name, strict=False)
        md.treeprocessors.deregister("inline")


def github_anchor(heading: str, separator: str) -> str:
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", separator)


def navigation(contents: str) -> list[dict[str, Any]]:
    """Read the books (##), their chapters (###) and the link that begins each list item."""
    books: list[dict[str, Any]] = [{"Contents": "index.md"}]
    chapters: list[dict[str, Any]] = []
    pages: list[dict[str, str]] = []
    for line in contents.splitlines():
        if line.startswith("## "):
            chapters = []
            books.append({line.removeprefix("## "): chapters})
        elif line.startswith("### "):
            pages = []
            chapters.append({line.removeprefix("### "): pages})
        elif link := re.match(r"- \[(.+?)\]\(([^#)]+)\)", line):
            pages.append({link[1]: link[2]})
    return books


def on_config(config: Any) -> None:
    config.nav = navigation(Path(config.docs_dir, "index.md").read_text(encoding="utf-8"))
    config.markdown_extensions.append(CommonMark())
    config.mdx_configs["toc"]["slugify"] = github_anchor
    version = re.search(r'__version__.*"(.+)"', (ROOT / "gateway/__init__.py").read_text(encoding="utf-8"))
    config.extra["version"] = version[1] if version else ""


@event_priority(-100)  # after the search plugin
def on_post_build(config: Any) -> None:
    """Turn the search index into a script, which a browser also loads from a folder, and remove the unused files."""
    site = Path(config.site_dir)
    sections = json.loads((site / "search/search_index.json").read_text(encoding="utf-8"))["docs"]
    (site / "search/sections.js").write_text(f"const SECTIONS = {json.dumps(sections)};\n")
    (site / "icon.svg").write_bytes((ROOT / "gateway/web/static/icon.svg").read_bytes())
    for name in ("search/search_index.json", "search/main.js", "search/worker.js", "sitemap.xml", "sitemap.xml.gz"):
        (site / name).unlink(missing_ok=True)
