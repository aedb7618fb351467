"""The SDK's public interface is fully typed, according to pyright."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

from tests.support.peers.required import require
from tests.support.process.harness import Broker
from tests.system.consumers.programs import SHORT_NODE_RUN
from tests.system.drivers import NODE, install_npm


def test_public_sdk_is_fully_typed(tmp_path: Path) -> None:
    require(missing=install_npm("pyright"))
    node = shutil.which("node")
    assert node is not None
    line = [
        node,
        *SHORT_NODE_RUN,
        str(NODE / "node_modules" / "pyright" / "index.js"),
        "--outputjson",
        "--verifytypes",
        "gateway.consumer",
    ]
    done = subprocess.run(
        [*line, "--pythonpath", sys.executable],
        cwd=tmp_path,
        env=Broker(tmp_path / "data").environment(),
        capture_output=True,
        text=True,
        check=False,
    )
    found = json.loads(done.stdout)["typeCompleteness"]
    wrong = [symbol["name"] for symbol in found["symbols"] if not symbol["isTypeKnown"] or symbol["isTypeAmbiguous"]]
    assert wrong == []
    assert found["completenessScore"] == 1
    assert found["exportedSymbolCounts"]["withKnownType"] > 300
