import pytest
import typer

from gateway.cli.common.out_option import OutOptions
from gateway.common.errors import RefusedError


def test_file_is_utf8_and_is_replaced_only_with_force(tmp_path):
    file = tmp_path / "tags.csv"
    with OutOptions(file).redirected():
        typer.echo("Ciśnienie")
    assert file.read_bytes() == "Ciśnienie\n".encode()
    with pytest.raises(RefusedError, match="use --force"), OutOptions(file).redirected():
        pytest.fail("the command must not run")
    with OutOptions(file, force=True).redirected():
        typer.echo("ΔP")
    assert file.read_bytes() == "ΔP\n".encode()


def test_failed_command_leaves_the_files_as_they_were(tmp_path):
    old, new = tmp_path / "old", tmp_path / "new"
    old.write_text("kept")
    for file in (old, new):
        with pytest.raises(RefusedError), OutOptions(file, force=True).redirected():
            raise RefusedError("no such input")
    assert old.read_text() == "kept" and not new.exists()


def test_password_of_a_collector_is_private_and_cannot_be_lost(forebay, tmp_path):
    (tmp_path / "forebay.toml").write_text("")
    add = "collector add telegraf historian --topic Kühlung/# --config forebay.toml --out".split()
    assert "cannot be written" in forebay(*add, "missing/historian.conf").err
    assert (tmp_path / "forebay.toml").read_text() == ""
    assert forebay(*add, "historian.conf")[:2] == (0, "")
    file = tmp_path / "historian.conf"
    assert "password" in file.read_text("utf-8") and file.stat().st_mode & 0o077 == 0
