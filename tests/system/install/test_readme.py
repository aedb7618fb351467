"""Run the commands of the README and of two tutorials, on free loopback ports."""

import os
import re
import shlex
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.process.harness import REPO, free_port, gateway_root
from tests.support.process.status_page import Page

README = (REPO / "README.md").read_text()
WRAPPER = """#!/bin/sh
export PYTHONPATH={root} PYTHONSAFEPATH=1
command=$1; shift
case $command in
run) exec {python} -m gateway run --listen 127.0.0.1:{port} "$@" ;;
pub | sub) exec {python} -m gateway $command --port {port} "$@" ;;
*) exec {python} -m gateway $command "$@" ;;
esac
"""


def test_store_and_forward_tutorial_works_as_written(tmp_path: Path) -> None:
    page = (REPO / "docs/advanced/store-and-forward.md").read_text()
    script = "".join(re.findall(r"^```sh\n(.*?)^```", page, re.MULTILINE | re.DOTALL))
    assert "kill -9 $BROKER" in script
    wrapper = tmp_path / ".venv" / "bin" / "forebay"
    wrapper.parent.mkdir(parents=True)
    root, python = shlex.quote(str(gateway_root())), shlex.quote(sys.executable)
    wrapper.write_text(WRAPPER.format(root=root, python=python, port=free_port()))
    wrapper.chmod(0o755)
    wrapper.with_name("activate").write_text('PATH="$PWD/.venv/bin:$PATH"\n')
    script = "trap 'kill $(jobs -p) 2>/dev/null || true' EXIT\n" + script
    ended = subprocess.run(
        ["timeout", "140", "bash", "-e", "-c", script],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
        timeout=150,
    )
    lines = ended.stdout.splitlines()
    assert ended.returncode == 0, ended.stderr
    assert lines[-1000:] == [str(i) for i in range(1, 1001)], ended.stderr
    assert any(re.match(r"\s*collector +(away|offline) +1000\b", line) for line in lines[:-1000])


def command_line(printed: str) -> list[str]:
    return [sys.executable, "-P", "-m", "gateway", *shlex.split(printed)[1:]]


def test_demo_prints_what_the_manual_shows_and_ignores_another_gateway(tmp_path: Path) -> None:
    page = (REPO / "docs/start/try-it.md").read_text()
    (printed,) = re.findall(r"(?m)^forebay demo$", page)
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
def test_readme_commands_are_make_targets() -> None:
    makefile = (REPO / "Makefile").read_text()
    for target in re.findall(r"make ([a-z]+)", README):
        assert re.search(rf"^{target}:", makefile, re.MULTILINE), target
