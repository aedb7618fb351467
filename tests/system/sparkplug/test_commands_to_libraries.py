"""Real Sparkplug libraries read the values of the gateway's commands."""

import json
import os
import subprocess
import sys

import pytest

from tests.support.peers.required import require
from tests.support.process.configured_gateway import ConfiguredGateway
from tests.system import peers

PYSPARKPLUG, _, _, NPM = peers.PEERS
PROGRAMS = {
    PYSPARKPLUG: [sys.executable, peers.HERE / "clients/commanded_pysparkplug.py"],
    NPM: ["node", peers.HERE / "clients/commanded_client.mjs"],
}


@pytest.mark.parametrize("peer", PROGRAMS, ids=lambda peer: peer.node)
def test_library_reads_a_uint32_and_a_rebirth_request(tmp_path, peer):
    require(missing=peers.missing(peer))
    libraries = {**os.environ, "PYTHONPATH": str(peers.ROOT / "build/peers" / peer.folder)}
    printed = tmp_path / "commands"

    def commands():
        return [json.loads(line) for line in printed.read_text().split("\n")[:-1]]

    with ConfiguredGateway(tmp_path) as site, printed.open("w") as out:
        site.start_with_child_processes()
        node = subprocess.Popen([*PROGRAMS[peer], str(site.broker.port)], stdout=out, env=libraries)
        site.callback(site.enter_context(node).kill)
        site.until(lambda: any(row["born"] for row in site.ask("sparkplug_nodes")), "the node is born")
        site.ask("sparkplug_write", node="Plant/lib", metric="Node Control/QoS", datatype="UInt32", value=1)
        site.until(commands, "the node has read the upgrade")
        site.ask("sparkplug_rebirth", node="Plant/lib")
        site.until(lambda: len(commands()) > 1, "the node has read the request")
        assert commands()[:2] == [{"Node Control/QoS": 1}, {"Node Control/Rebirth": True}]
