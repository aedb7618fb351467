"""``forebay config``."""

import tomllib
from pathlib import Path

from gateway.common.settings.table import TABLE
from tests.support.process.command import Forebay


def test_file_from_config_init_passes_config_check_and_matches_config_show(forebay: Forebay, tmp_path: Path) -> None:
    assert forebay("config", "init") == (0, "forebay.toml: written\n", "")
    path = tmp_path / "forebay.toml"
    commented = path.read_text()
    assert tomllib.loads(commented) == {}
    settings = [line[2:] for line in commented.splitlines() if line[2:].partition(" = ")[0] in TABLE]
    path.write_text("\n".join(settings))
    assert forebay("config", "check", "-c", "forebay.toml") == (0, "Configuration is valid: forebay.toml\n", "")
    assert forebay("config", "show", "-c", "forebay.toml").out.splitlines() == settings
    usual = [line.replace('"auto"', '"none"') if line.startswith("board = ") else line for line in settings]
    assert forebay("config", "show", "--set", "board=none").out.splitlines() == usual


def test_init_does_not_overwrite_a_file(forebay: Forebay, tmp_path: Path) -> None:
    (tmp_path / "mine.toml").write_text("x")
    code, _, err = forebay("config", "init", "mine.toml")
    assert (code, err) == (1, "forebay: mine.toml: already exists; use --force to overwrite\n")
    assert (tmp_path / "mine.toml").read_text() == "x"
    assert forebay("config", "init", "--force", "mine.toml").code == 0
    assert forebay("config", "init", "none/mine.toml").err == (
        "forebay: none/mine.toml: cannot be written: No such file or directory\n"
    )


def test_config_check_names_the_invalid_setting(forebay: Forebay, tmp_path: Path) -> None:
    (tmp_path / "f.toml").write_text('[store]\nmax_bytes = "x"\n')
    code, out, err = forebay("config", "check", "--config", "f.toml")
    assert (code, out) == (2, "")
    assert err == (
        'forebay: f.toml: store.max_bytes = "x": expected an integer from 1048576 to 1125899906842624 (bytes)'
        ' or a size such as "512MiB" or "auto"\n'
    )


def test_show_prints_a_single_setting(forebay: Forebay) -> None:
    assert forebay("config", "show", "--set", "sys_interval=5m", "sys_interval").out == 'sys_interval = "5m"\n'
