"""Run the commands of the README and of the demo's page, on free loopback ports."""

import os
import re
import shlex
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from typer.testing import CliRunner

from gateway.cli.main import app
from tests.support.process.harness import REPO, free_port, gateway_root
from tests.support.process.status_page import Page

README = (REPO / "README.md").read_text()


def command_line(printed: str) -> list[str]:
    return [sys.executable, "-P", "-m", "gateway", *shlex.split(printed)[1:]]


def test_demo_prints_what_the_manual_shows_and_ignores_another_gateway(tmp_path: Path) -> None:
    page = (REPO / "docs/start/try-it.md").read_text()
    (printed,) = re.findall(r"\.venv/bin/(forebay demo)$", (REPO / "Makefile").read_text(), re.MULTILINE)
    (shown,) = re.findall(r"(?ms)^```text\n(1\. .*?)^```", page)
    (tmp_path / "forebay.toml").write_text("not TOML")
    other = {"FOREBAY_DATA_DIR": "other", "FOREBAY_CONFIG": "none.toml", "FOREBAY_LISTEN": "nonsense"}
    own = dict.fromkeys(("TMPDIR", "XDG_STATE_HOME", "XDG_CONFIG_HOME"), str(tmp_path))
    env = {**os.environ, **other, **own, "PYTHONPATH": str(gateway_root())}
    ended = subprocess.run(command_line(printed), cwd=tmp_path, env=env, capture_output=True, text=True, check=False)

    def words(text: str) -> list[str]:
        """Leave out the numbers, and the last line, which depends on the moment of the kill."""
        return re.sub(r"\d[\d,]*", "N", text.partition("The kill left")[0]).split()

    assert (ended.returncode, ended.stderr) == (0, ""), ended.stdout
    assert words(ended.stdout) == words(shown)
    (in_readme,) = re.findall(r"(?ms)^```text\n\$ make demo\n\.\.\.\n(.*?)^```", README)
    assert " ".join(words(in_readme)) in " ".join(words(ended.stdout))
    assert [path.name for path in tmp_path.iterdir()] == ["forebay.toml"]


def test_make_run_serves_the_web_ui_although_its_port_is_taken(tmp_path: Path) -> None:
    (recipe,) = re.findall(r"\.venv/bin/(forebay run .*)", (REPO / "Makefile").read_text())
    env = {**os.environ, "PYTHONPATH": str(gateway_root()), "FOREBAY_LISTEN": f"127.0.0.1:{free_port()}"}
    (tmp_path / "var").mkdir()
    with socket.create_server(("127.0.0.1", 0)) as taken:
        (tmp_path / "var/forebay.toml").write_text(f'http.listen = ["127.0.0.1:{taken.getsockname()[1]}"]\n')
        with subprocess.Popen(command_line(recipe), cwd=tmp_path, env=env, stdout=subprocess.PIPE, text=True) as broker:
            try:
                (port,) = re.findall(r"^Web UI +http://127.0.0.1:(\d+) .* is taken", broker.stdout.readline())
                page = Page(int(port))
                page.wait()
                assert "var/forebay.toml" in page.get("/settings").text
            finally:
                broker.terminate()
    assert broker.returncode == 0


@pytest.mark.fast
def test_the_calculated_figures_are_those_of_forebay_size() -> None:
    page = (REPO / "docs/reference/benchmarks.md").read_text()
    (line,) = re.findall(r"(?m)^    forebay (size .*)", page)

    def printed(*options: str) -> str:
        return CliRunner().invoke(app, [*line.split(), *options]).output

    assert "for 13 d " in printed() and "| 13 days |" in README
    assert re.search("drained in +39 min", printed()) and "| 39 minutes |" in README
    lives = [re.search(r"online with it .* lasts ([\d.]+) y", printed(*more))[1] for more in (["--sparkplug-host"], [])]
    assert f"| {lives[0]} to {lives[1]} years" in README


@pytest.mark.fast
def test_readme_commands_are_make_targets() -> None:
    makefile = (REPO / "Makefile").read_text()
    for target in re.findall(r"make ([a-z]+)", README):
        assert re.search(rf"^{target}:", makefile, re.MULTILINE), target
