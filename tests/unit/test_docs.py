"""Check that the links, paths, commands and Python names in the manual exist."""

import functools
import importlib
import re
from pathlib import Path

import pytest
from typer.main import get_command

from gateway import __version__
from gateway.appliance.updates.minimum_version import MINIMUM
from gateway.cli import command_reference
from gateway.cli.main import app
from gateway.common.problems.catalogue import PROBLEMS
from gateway.web import manual
from gateway.web.forms.routes import FORMS
from gateway.web.navigation import TABS
from tests.support.process.harness import REPO

DOCS = REPO / "docs"
PAGES = [*sorted(REPO.glob("*.md")), *sorted(DOCS.rglob("*.md"))]
GUIDE = [page for page in DOCS.rglob("*.md") if page.parent.name not in ("reference", "design", "advanced", "docs")]
GUIDE.append(DOCS / "what-happens.md")
FOLDERS = ("gateway", "sparkplug", "firmware_profiles", "systemd", "images", "tools")
WITH_EARLIER_RELEASES = (
    "CHANGELOG.md",
    "upgrade-notes.md",
    "earlier-upgrades.md",
    "store-format.md",
    "history-format.md",
)
WITH_MINIMUM_VERSION = ("update.md", "release.md", "campaigns.md")  # from which an appliance can update
FOR_DEVELOPERS = (
    "contributing.md",
    "testing.md",
    "campaigns.md",
    "architecture.md",
)  # they say how to stay compatible, but name no release
each_page = pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(REPO)))


def prose(page: Path) -> str:
    return re.sub(r"(?ms)^```.*?^```", "", page.read_text())


def links(page: Path) -> list[tuple[Path, str]]:
    found = re.findall(r"\]\((?!https?:)([^)#]*)#?([^)]*)\)", prose(page))
    return [((page.parent / path).resolve() if path else page, anchor) for path, anchor in found]


@functools.cache
def anchors(page: Path) -> set[str]:
    headings = re.findall(r"(?m)^#+ (.+)", prose(page))
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


@each_page
def test_links_and_anchors_exist(page: Path) -> None:
    for target, anchor in links(page):
        assert target.exists()
        assert not anchor or anchor in anchors(target), target


@each_page
def test_paths_mentioned_in_the_docs_exist(page: Path) -> None:
    paths = re.findall(rf"(?<![\w/$.-])(?:docs|tests|{'|'.join(FOLDERS)})/[\w/.-]*", page.read_text())
    for name in re.findall(r"-m (tests\.[\w.]+)", page.read_text()):
        module = name.replace(".", "/")
        paths.append(f"{module}/__main__.py" if (REPO / module).is_dir() else f"{module}.py")
    assert [path for path in paths if not (REPO / path.rstrip(".")).exists()] == []


def test_the_manual_describes_only_this_release() -> None:
    """Earlier releases belong in the upgrade notes, the changelog and the formats."""
    releases = set(re.findall(r"(?m)^## (\d+\.\d+\.\d+)", (REPO / "CHANGELOG.md").read_text()))
    assert {"0.1.0", "0.7.0"} <= releases
    numbers = [*releases - {__version__}, f"before {__version__}"]
    found = []
    for page in PAGES:
        if page.name in WITH_EARLIER_RELEASES:
            continue
        text = page.read_text().replace("\n", " ")
        phrases = [] if page.name in FOR_DEVELOPERS else ["earlier release", "Earlier release", "older release"]
        present = [words for words in numbers + phrases if words in text]
        if page.name in WITH_MINIMUM_VERSION:
            present = [words for words in present if words != MINIMUM]
        # An IP address can contain a release's number.
        found += [(page.name, words) for words in present if re.search(rf"(?<![\d.]){re.escape(words)}(?!\.?\d)", text)]
    assert found == []


def test_commands_and_options_mentioned_in_the_docs_exist() -> None:
    root = get_command(app)
    for page in PAGES:
        for line in re.findall(r"(?m)(?:^ *|`)forebay ([a-z][^`\n]*)", page.read_text()):
            command, words = root, line.split()
            while words and hasattr(command, "get_command"):
                command = command.get_command(None, words.pop(0))
                assert command is not None, (page, line)
            options = {option for parameter in command.params for option in parameter.opts + parameter.secondary_opts}
            assert {word for word in words if word.startswith("--")} <= options, (page, line)


def test_the_page_of_commands_is_current() -> None:
    assert (DOCS / "reference/commands.md").read_text() == command_reference.page(), "run make docs"


def test_each_link_of_the_web_ui_has_a_target() -> None:
    for address in [*map(manual.for_page, manual.SECTIONS), *map(manual.for_problem, PROBLEMS)]:
        page, _, anchor = address.removeprefix("/manual/").partition("#")
        headings = anchors((DOCS / page).with_suffix(".md"))
        assert not anchor or anchor in headings, address


def test_each_page_of_the_web_ui_has_a_section() -> None:
    paths = {form.path for form in FORMS} | {path for tab in TABS for path in (tab.path, *dict(tab.within))}
    assert {path for path in paths if manual.for_page(path) == manual.for_page("/")} == {"/"}


def test_the_labels_in_the_guide_exist_in_the_web_ui() -> None:
    """In the guide, bold words without a closing mark are a label."""
    folders = ("gateway/web", "gateway/common/problems")
    files = [path for folder in folders for path in (REPO / folder).rglob("*")]
    source = "".join(path.read_text() for path in files if path.suffix in (".py", ".html", ".js"))
    source += " ".join(f"{field.label} {field.options}" for form in FORMS for field in form.fields)
    written = {label for page in GUIDE for label in re.findall(r"\*\*(.+?)\*\*", " ".join(prose(page).split()))}
    labels = {label for label in written if label[-1] not in ".,:?"} - {"bold"}
    assert len(labels) > 50
    assert sorted(label for label in labels if label not in source) == []


def test_each_entry_of_what_happens_when_names_tests_that_exist() -> None:
    table = (DOCS / "design/scenario-tests.md").read_text()
    rows = re.findall(r"(?m)^\| \[.+\]\(\.\./what-happens\.md#(.+?)\) \|.+\| `(.+?)::(\w+)` \|$", table)
    assert {entry for entry, _, _ in rows} == anchors(DOCS / "what-happens.md") - {"what-happens-when-"}
    assert len(rows) == table.count("::")
    assert [test for _, file, test in rows if f"def {test}(" not in (REPO / file).read_text()] == []


def test_the_index_links_every_page() -> None:
    index = DOCS / "index.md"
    assert set(DOCS.rglob("*.md")) - {target for target, _ in links(index)} == {index}


def test_doc_pages_mentioned_in_the_product_code_exist() -> None:
    for folder in FOLDERS:
        for path in (REPO / folder).rglob("*"):
            if path.suffix in {".py", ".toml", ".html", ".txt", ".service", ".timer"} and path.is_file():
                for name in re.findall(r"(?:(?<!/)docs|/doc/forebay)/([\w/-]+\.md)", path.read_text()):
                    assert (DOCS / name).exists(), path


def test_the_documented_python_api_exists() -> None:
    page = (DOCS / "reference/python-api.md").read_text()
    rows = re.findall(r"(?m)^\| `(\w+\.[\w.]+)` \|(.*?)\|", page)
    assert rows
    for module, names in rows:
        assert set(re.findall(r"\w+", names)) <= set(dir(importlib.import_module(module)))
