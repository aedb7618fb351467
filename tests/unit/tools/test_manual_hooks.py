"""The served manual leaves out the pages for developers, and its links to them still lead somewhere."""

from types import SimpleNamespace

from tests.support.process.harness import REPO
from tools.manual import hooks

SERVED = hooks.served_pages(str(REPO / "docs"))
LINKS = "[ties](../design/ties.md#rule), [gaps](report.md#gaps) and [changelog](../../CHANGELOG.md)"


def served_text(markdown):
    page = SimpleNamespace(file=SimpleNamespace(src_uri="reference/values.md"))
    files = SimpleNamespace(get_file_from_path=SERVED.__contains__)
    return hooks.on_page_markdown(markdown, page, SimpleNamespace(extra={"version": "1.2.3"}), files)


def test_only_the_pages_for_users_are_served():
    assert {"index.md", "design/guarantees.md", "advanced/build-image.md"} <= SERVED
    assert not {"contributing.md", "advanced/release.md", "design/architecture.md"} & SERVED


def test_the_served_manual_has_at_most_128_000_words():
    words = sum(len((REPO / "docs" / page).read_text().split()) for page in SERVED)
    assert words <= 128_000, "leave a topic out, or move it to the pages for developers"


def test_a_link_to_another_page_names_its_file(monkeypatch):
    monkeypatch.delenv("GITHUB_REPOSITORY", raising=False)
    assert served_text(LINKS) == (
        "ties (`docs/design/ties.md` in Forebay's source), [gaps](report.md#gaps) "
        "and changelog (`CHANGELOG.md` in Forebay's source)"
    )


def test_in_a_release_it_leads_to_the_repository(monkeypatch):
    monkeypatch.setenv("GITHUB_SERVER_URL", "https://git.example")
    monkeypatch.setenv("GITHUB_REPOSITORY", "plant/forebay")
    assert served_text(LINKS).startswith(
        "[ties](https://git.example/plant/forebay/blob/v1.2.3/docs/design/ties.md#rule)"
    )
