"""The command in a real Python for Windows, under Wine, with the code pages of a Polish Windows."""

import importlib
import json
import platform
import re
import shlex
import shutil
import tomllib
from pathlib import Path

import openpyxl
import pytest

from tests.support.appliance.signed_bundles import needs_rauc
from tests.support.laptop import simulated
from tests.support.laptop.session import OFFLINE_CHECK, session
from tests.support.laptop.wine import FOREBAY, Windows
from tests.support.peers import databases
from tests.support.peers.plc import Libmodbus
from tests.support.peers.required import require
from tests.support.process.harness import REPO
from tests.support.process.managed_gateway import PASSWORD
from tests.support.process.waiting import wait_for
from tests.system.management.walk import walk

NAMES = ["Ciśnienie", "Prędkość", "ΔP"]

pytestmark = [
    pytest.mark.timeout(1800),
    pytest.mark.skipif(platform.machine() != "x86_64", reason="Wine runs only programs for its own processor"),
]


@pytest.fixture(scope="module")
def windows(tmp_path_factory):
    require("wine", "micromamba", "ld")
    prefix = tmp_path_factory.mktemp("wine")
    with Windows(prefix) as started:
        assert started.run("-c", "import locale; print(locale.getencoding())").stdout.strip() == b"cp1250"
        yield started
    shutil.rmtree(prefix, ignore_errors=True)  # it has hundreds of megabytes


def test_commands_without_a_gateway(windows):
    done = windows.run(OFFLINE_CHECK)
    assert done.returncode == 0, (done.stdout + done.stderr).decode(errors="replace")


def test_simulation_hides_each_name_that_forebay_uses_and_windows_lacks(windows):
    script = f"import json; print(json.dumps({{name: dir(__import__(name)) for name in {simulated.MODULES}}}))"
    left = set()
    for module, real in json.loads(windows.run("-c", script).stdout).items():
        names = set(dir(importlib.import_module(module))) - simulated.missing_names(module, "win32") - set(real)
        left |= {f"{module}.{name}" for name in names if not name.startswith("_")}
    source = "\n".join(path.read_text() for path in (REPO / "gateway").rglob("*.py"))
    assert not left & set(re.findall(r"\w+\.\w+", source))


@needs_rauc
def test_all_commands_work_remotely(windows, gateway, tmp_path):
    with session(windows.python, windows.env) as forebay:
        login = forebay(*gateway.login("gw", "--user", "admin"), stdin=PASSWORD.encode())
        assert login.code == 0, login.err
        walk(gateway, forebay, tmp_path)


def test_polish_names_reach_the_database_and_survive_each_export(windows, gateway, postgresql, forebay, tmp_path):
    def run(line):
        target = [] if line.startswith("login") else ["--gateway", "line-4"]
        done = windows.run(*FOREBAY, *target, *shlex.split(line), stdin=b"y\r\n")
        assert done.returncode == 0, f"{line}: {done.stderr.decode()}"
        return done.stdout

    def tags_on_gateway():
        return forebay("--gateway", "gw", "input", "show", "oven", "--tags").out

    require(missing=Libmodbus.missing())
    Path("admin").write_text(f"{PASSWORD}\r\n", "utf-16")  # as PowerShell's echo writes it
    Path("password").write_text(f"{databases.PASSWORD}\r\n", "utf-16")
    workbook = openpyxl.Workbook()
    for row in [("name", "address"), *zip(NAMES, ("40001", "40002", "40003"), strict=True)]:
        workbook.active.append(row)
    workbook.save("Piec Łódź.xlsx")

    with Libmodbus(tmp_path / "oven") as oven:
        run(f"login 127.0.0.1:{gateway.https} --name line-4 --user admin --password-file admin")
        login = f"--user {databases.USER} --password-file password"
        run(f"output add postgresql plantdb {postgresql.url()}/plant {login} --topic 'inputs/#'")
        run(f"input add oven modbus://127.0.0.1:{oven.port} --tags 'Piec Łódź.xlsx'")
        wait_for(lambda: postgresql.has_table() and {row.name for row in postgresql.rows()} == set(NAMES))
        before = tags_on_gateway()

        run("input show oven --tags --out tags.csv")
        redirected = run("input show oven --tags")
        Path("cmd.csv").write_bytes(redirected)
        Path("powershell.csv").write_text(redirected.decode(), "utf-16")
        for file in ("tags.csv", "cmd.csv", "powershell.csv"):
            run(f"input set oven --tags {file}")
            assert tags_on_gateway() == before, file

    run("collector add telegraf historian --topic 'Chłodzenie/#' --values --out historian.conf")
    assert "Chłodzenie/#" in str(tomllib.loads(Path("historian.conf").read_text("utf-8")))
    run("backup line-4.backup")
    assert forebay("backup", "line-4.backup", "--verify").code == 0
