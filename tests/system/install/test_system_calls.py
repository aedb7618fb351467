"""The service's unit allows each system call that a gateway makes. A library's new release can need more calls."""

import re
import subprocess

from tests.support.peers.databases import Influx
from tests.support.peers.required import require
from tests.support.process.harness import REPO, free_port
from tests.support.process.status_page import Page
from tests.system.outputs.site import OutputGateway

ONLY_AS_ROOT = {"fchown"}  # SQLite gives its journal the owner of the database


def calls_in(name):
    """Return the system calls of a group such as ``@privileged``, or the single call."""
    if not name.startswith("@"):
        return {name}
    listing = subprocess.check_output(["systemd-analyze", "syscall-filter", name], text=True)
    return {call for member in re.findall(r"(?m)^\s+([@\w-]+)$", listing) for call in calls_in(member)}


def allowed_calls():
    allowed = set()
    for sign, names in re.findall(r"(?m)^SystemCallFilter=(~?)(.*)", (REPO / "systemd/forebay.service").read_text()):
        calls = {call for name in names.split() for call in calls_in(name)}
        allowed = allowed - calls if sign else allowed | calls
    return allowed


def test_the_broker_and_its_children_make_only_calls_that_the_unit_allows(tmp_path):
    require("strace", "systemd-analyze")
    trace, page = tmp_path / "trace", Page(free_port())
    with Influx() as database, OutputGateway(tmp_path) as site:
        site.add_output(database)
        site.run(f"input add press modbus://127.0.0.1:{free_port()} --tag speed=40001")
        site.broker.sigterm()
        site.broker.settings["http.listen"] = f"127.0.0.1:{page.port}"
        site.broker.launcher = ["strace", "--daemonize", "--follow-forks", "--quiet=all", "--output", str(trace)]
        site.broker.start()
        page.wait()
        site.publish([("plant/oven", {"temperature": 180})])
        site.drains()
        site.until(lambda: site.ask("status")["inputs"][0]["error"], "the input has tried to connect")
    made = set(re.findall(r"(?m)^\d+ +(\w+)\(", trace.read_text(errors="replace")))
    assert "execve" in made
    assert made - allowed_calls() <= ONLY_AS_ROOT
