"""An idle gateway's memory, and a command's CPU time, are mostly imported code. So neither may load what it does not
use.
"""

import subprocess
import sys
from pathlib import Path

import pytest

from gateway.broker_access.control_client import ask
from tests.support.process.harness import Broker, running_first
from tests.support.process.status_page import broker_with_page

COMMAND_LINE = ("typer", "click", "rich", "pydantic", "gateway.cli")
OTHER_PROCESSES = ("gateway.manage", "gateway.web", "gateway.appliance", "gateway.connectors", "starlette", "jinja2")
SERVICES = ("decoded", "engine", "inputs", "mapping", "outputs", "replay", "resend", "uplink.uplinks", "alarms.webhook")
FEATURES = ("gateway.broker.imports", "gateway.client", *(f"gateway.broker.services.{name}" for name in SERVICES))
LIBRARIES = ("cryptography", "google.protobuf", "jsonschema", "sqlite_utils", "tenacity", "tomlkit", "wsproto", "yaml")
STANDARD_LIBRARY = ("bz2", "email", "http", "lzma", "shutil", "tempfile", "urllib.request")
UNUSED = {*COMMAND_LINE, *OTHER_PROCESSES, *FEATURES, *LIBRARIES, *STANDARD_LIBRARY}

PAGES = {"gateway.web.pages", "gateway.web.render", "gateway.web.plant", "gateway.web.views.status", "jinja2"}
FORMS = {"gateway.web.forms.handler", "gateway.manage.operations.tags", "gateway.broker.core.router", "tomlkit"}
UNUSED_BY_THE_WEB = {*PAGES, *FORMS, *LIBRARIES, "gateway.web.api", "gateway.manage.operations", "prometheus_client"}

LIST_WEB_MODULES_AT_EXIT = """
import atexit, pathlib, sys
if "gateway.web.main" in sys.orig_argv:
    atexit.register(lambda: pathlib.Path({path!r}).write_text(" ".join(sys.modules)))
"""
LIST_MODULES_AT_EXIT = """
import atexit, pathlib, sys
atexit.register(lambda: pathlib.Path({path!r}).write_text(" ".join(sys.modules)))
"""


def test_an_idle_broker_loads_no_unused_module(tmp_path: Path) -> None:
    listing = tmp_path / "modules"
    env = running_first(tmp_path, LIST_MODULES_AT_EXIT.format(path=str(listing)))
    with Broker(tmp_path / "data", env=env, cli=True) as broker:
        for command in ("status", "health"):  # the second runs the checks of the alarms
            ask(broker.data_dir / "control.sock", {"cmd": command})
        assert broker.sigterm() == 0
    loaded = set(listing.read_text().split())
    assert "gateway.broker.services.alarms.service" in loaded
    assert loaded & UNUSED == set()


@pytest.mark.parametrize(
    ("path", "used", "unused"), [("/readyz", {"gateway.web.poll"}, UNUSED_BY_THE_WEB), ("/", PAGES, FORMS)]
)
def test_the_web_process_loads_only_what_was_asked_for(tmp_path, path, used, unused) -> None:
    listing = tmp_path / "modules"
    env = running_first(tmp_path, LIST_WEB_MODULES_AT_EXIT.format(path=str(listing)))
    broker, page = broker_with_page(tmp_path / "data", env=env)
    with broker:
        page.wait()
        assert page.get(path).status == 200
        assert broker.sigterm() == 0
    loaded = set(listing.read_text().split())
    assert used <= loaded
    assert loaded & unused == set()


def test_status_loads_nothing_that_only_a_broker_or_a_remote_command_needs(tmp_path) -> None:
    with Broker(tmp_path / "data") as broker:
        line = [sys.executable, "-P", "-X", "importtime", "-m", "gateway", "status", "--data-dir", broker.data_dir]
        done = subprocess.run(line, env=broker.environment(), capture_output=True, text=True, check=True)
    loaded = {row.rpartition("|")[2].strip() for row in done.stderr.splitlines()}
    assert "gateway.cli.monitor.health_rows" in loaded  # importtime omits what importlib loads, such as status
    unneeded = {"gateway.broker.core.model.broker_state", "gateway.manage.commission.profiles", "asyncio", "ssl"}
    unneeded |= {"gateway.broker.store.db.journal", "gateway.values.reader"}  # for a stopped gateway, and for samples
    assert loaded & unneeded == set()
