"""Run the consumer tutorial's examples on a free port."""

import json
import re
import shlex
import signal
import sqlite3
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import REPO, Broker
from tests.support.process.waiting import TIMEOUT_S, until

PAGE = REPO / "docs/advanced/first-consumer.md"
EXAMPLES = re.findall(r"^```python\n(.*?)^```", PAGE.read_text(), re.MULTILINE | re.DOTALL)


def rows(database: sqlite3.Connection) -> list[tuple[int, float]]:
    return database.execute("SELECT press, celsius FROM readings ORDER BY celsius").fetchall()


def printed(command: str) -> list[str]:
    (line,) = re.findall(rf"forebay ({command} [^`\n]*)", PAGE.read_text())
    return [sys.executable, "-m", "gateway", *shlex.split(line)]


def started(broker: Broker, path: Path) -> subprocess.Popen[bytes]:
    return subprocess.Popen(printed("consume"), cwd=path, env=broker.environment())


def publish_as_printed(broker: Broker) -> None:
    subprocess.run([*printed("pub"), "--port", str(broker.port)], env=broker.environment(), check=True)


async def test_first_tutorial_example_handles_archiving_retries_and_dead_lettering(tmp_path: Path) -> None:
    code = EXAMPLES[0]
    assert len([line for line in code.splitlines() if line.strip()]) <= 15
    with Broker(tmp_path / "data") as broker, Wire.connect(broker.port, "pub", version=5) as wire:
        (tmp_path / "presses.py").write_text(code.replace("127.0.0.1:1883", f"127.0.0.1:{broker.port}"))
        wire.subscribe("dead/press", qos=1)
        process = started(broker, tmp_path)
        try:
            first = json.dumps({"press": 7, "celsius": 21.5}).encode()
            await until(lambda: wire.publish_done("press/7/temp", first)["code"] == 0)
            database = sqlite3.connect(tmp_path / "presses.db", isolation_level=None, timeout=30)
            await until(lambda: rows(database) == [(7, 21.5)])
            database.execute("BEGIN IMMEDIATE")
            wire.publish_done("press/8/temp", json.dumps({"press": 8, "celsius": 22.5}).encode())
            wire.publish_done("press/9/temp", b"?")
            packet = wire.take(1, TIMEOUT_S)[0]  # those before it were tried by then
            assert (packet["topic"], packet["payload"], packet.prop(mqtt.USER_PROPERTY)) == ("dead/press", b"?", None)
            database.execute("COMMIT")
            await until(lambda: rows(database) == [(7, 21.5), (8, 22.5)])
            publish_as_printed(broker)
            await until(lambda: rows(database) == [(7, 21.5), (7, 21.5), (8, 22.5)])
        finally:
            process.send_signal(signal.SIGTERM)
            assert process.wait(TIMEOUT_S) == 0


def test_tutorial_test_of_the_first_example_passes(tmp_path: Path) -> None:
    (tmp_path / "presses.py").write_text(EXAMPLES[0])
    (tmp_path / "test_presses.py").write_text(EXAMPLES[1])
    (tmp_path / "pytest.ini").write_text("[pytest]\nasyncio_mode = auto\npythonpath = .\n")
    environment = Broker(tmp_path / "data").environment() | {"PYTHONSAFEPATH": "1"}
    environment["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"  # the other plugins take seconds to import
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-p", "asyncio", "-p", "no:cacheprovider", "test_presses.py"],
        cwd=tmp_path,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("code", EXAMPLES)
def test_examples_compile(code: str) -> None:
    compile(code, PAGE, "exec")
