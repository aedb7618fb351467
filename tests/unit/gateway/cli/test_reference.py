"""docs/reference/settings.md matches the settings table."""

from pathlib import Path

from gateway.cli.reference import lines
from gateway.common.settings.table import TABLE

PAGE = Path(__file__).parents[4] / "docs/reference/settings.md"


def test_settings_reference_matches_the_generated_page() -> None:
    assert PAGE.read_text() == "".join(lines()), "run: make docs"


def test_every_setting_has_a_row_in_the_reference() -> None:
    for entry in TABLE.values():
        assert f"| `{entry.name}` |" in PAGE.read_text()


def test_pipes_are_escaped_and_http_examples_use_http_ports() -> None:
    rows = {line.split("`")[1]: line for line in reversed(list(lines())) if line.startswith("| `")}
    for name in TABLE:
        assert rows[name].replace(r"\|", "").count("|") == 5, name
    assert ":8080" in rows["http.listen"] and ":8443" in rows["http.listen_tls"]


def test_the_settings_that_need_a_restart_are_listed() -> None:
    section = PAGE.read_text().partition("## Settings that need a restart")[2].partition("##")[0]
    assert "`data_dir`" in section and "`log.level`" not in section


def test_each_environment_variable_follows_the_rule_of_the_page() -> None:
    for name, entry in TABLE.items():
        assert entry.env == "FOREBAY_" + name.upper().replace(".", "_").replace("-", "_")
        assert not entry.foreign_env or f"`{entry.foreign_env}`" in PAGE.read_text()
