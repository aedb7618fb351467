"""The wheel's description is the README, with links that work on a package index."""

import re

import pytest
from hatchling.metadata.core import ProjectMetadata
from hatchling.plugin.manager import PluginManager

from tests.support.process.harness import REPO
from tools.releasing import repository

README = (REPO / "README.md").read_text()
ADDRESS = "https://git.example/plant/forebay"


def description() -> str:
    core = ProjectMetadata(str(REPO), PluginManager()).core
    assert core.readme_content_type == "text/markdown"
    return core.readme


def targets(markdown: str) -> list[str]:
    return re.findall(r"\]\(([^)]+)\)", markdown)


def test_links_and_pictures_lead_to_the_released_files(monkeypatch):
    monkeypatch.setenv("GITHUB_SERVER_URL", "https://git.example")
    monkeypatch.setenv("GITHUB_REPOSITORY", "plant/forebay")
    found = dict(zip(targets(README), targets(description()), strict=True))
    picture = next(target for target in found if target.endswith(".webp"))
    assert found[picture] == f"{ADDRESS}/raw/{repository.TAG}/{picture}"
    section = next(target for target in found if ".md#" in target)
    assert found[section] == f"{ADDRESS}/blob/{repository.TAG}/{section}"
    assert [target for target in found.values() if not target.startswith("https://")] == []
    assert all(new == old for old, new in found.items() if old.startswith("https://"))


@pytest.mark.parametrize("missing", ["GITHUB_SERVER_URL", "GITHUB_REPOSITORY"])
def test_without_an_address_it_is_the_readme(monkeypatch, missing):
    monkeypatch.setenv("GITHUB_SERVER_URL", "https://git.example")
    monkeypatch.setenv("GITHUB_REPOSITORY", "plant/forebay")
    monkeypatch.delenv(missing)
    assert description() == README
