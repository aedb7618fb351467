"""Adapt ProperDocs, the site generator, to the manual: its navigation, its kind of Markdown and its search index.

The site leaves out the last book of the index, whose pages are for developers.
"""

import json
import os
import posixpath
import re
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final
from xml.etree import ElementTree

from markdown import Extension, Markdown
from markdown.blockparser import BlockParser
from markdown.util import AtomicString
from markdown_it import MarkdownIt
from properdocs.plugins import event_priority

lazy from gateway.cli.monitor.finding_reference import with_table

ROOT: Final = Path(__file__).resolve().parents[2]
FOR_DEVELOPERS: Final = "## For developers\n"
_LINK_TO_A_PAGE: Final = re.compile(r"\[(?P<text>[^\]]+)\]\((?P<path>[\w./-]+\.md)(?P<anchor>#[^)]*)?\)")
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


def served_contents(docs: str) -> str:
    return Path(docs, "index.md").read_text(encoding="utf-8").partition(FOR_DEVELOPERS)[0]


def served_pages(docs: str) -> set[str]:
    return {"index.md", *(link["path"] for link in _LINK_TO_A_PAGE.finditer(served_contents(docs)))}


def on_config(config: Any) -> None:
    config.nav = navigation(served_contents(config.docs_dir))
    config.markdown_extensions.append(CommonMark())
    config.mdx_configs["toc"]["slugify"] = github_anchor
    version = re.search(r'__version__.*"(.+)"', (ROOT / "gateway/__init__.py").read_text(encoding="utf-8"))
    config.extra["version"] = version[1] if version else ""


def on_files(files: Any, config: Any) -> None:
    served = served_pages(config.docs_dir)
    for file in list(files.documentation_pages()):
        if file.src_uri not in served:
            files.remove(file)


def with_current_findings(page: str) -> str:
    sys.path.insert(0, str(ROOT))  # a wheel's build has not installed the package
    return with_table(page)


def on_page_markdown(markdown: str, page: Any, config: Any, files: Any) -> str:
    """Point the links to other pages at the repository. GitHub Actions gives its address; otherwise name the file."""
    if page.file.src_uri == "reference/doctor.md":
        markdown = with_current_findings(markdown)
    server, repository = os.environ.get("GITHUB_SERVER_URL"), os.environ.get("GITHUB_REPOSITORY")

    def served_link(link: re.Match[str]) -> str:
        target = posixpath.normpath(posixpath.join(posixpath.dirname(page.file.src_uri), link["path"]))
        if files.get_file_from_path(target):
            return link[0]
        path = posixpath.normpath(f"docs/{target}")
        if server and repository:
            return (
                f"[{link['text']}]({server}/{repository}/blob/v{config.extra['version']}/{path}{link['anchor'] or ''})"
            )
        return f"{link['text']} (`{path}` in Forebay's source)"

    return _LINK_TO_A_PAGE.sub(served_link, markdown.partition(FOR_DEVELOPERS)[0])


@event_priority(-100)  # after the search plugin
def on_post_build(config: Any) -> None:
    """Turn the search index into a script, which a browser also loads from a folder, and remove the unused files."""
    site = Path(config.site_dir)
    sections = json.loads((site / "search/search_index.json").read_text(encoding="utf-8"))["docs"]
    (site / "search/sections.js").write_text(f"const SECTIONS = {json.dumps(sections)};\n")
    (site / "icon.svg").write_bytes((ROOT / "gateway/web/static/icon.svg").read_bytes())
    for name in ("search/search_index.json", "search/main.js", "search/worker.js", "sitemap.xml", "sitemap.xml.gz"):
        (site / name).unlink(missing_ok=True)
