"""A forked command behaves like one in a new interpreter."""

import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from tests.runner.cpu_times import children_of
from tests.support.process.fork_server import is_forked
from tests.support.process.harness import Broker, beside_env, free_port, running_first
from tests.support.process.waiting import wait_for

pytestmark = pytest.mark.slow


def test_each_command_has_its_own_environment_folder_streams_and_exit_code(tmp_path: Path) -> None:
    def get(key: str, **env: str) -> tuple[int, str, bool]:
        line = [sys.executable, "-m", "gateway", "config", "get", key]
        done = subprocess.run(line, cwd=tmp_path, env=beside_env() | env, capture_output=True, text=True, check=False)
        return done.returncode, done.stdout, key in done.stderr

    (tmp_path / "forebay.toml").write_text("mqtt.max_inflight = 7\n")
    assert get("mqtt.max_inflight", FOREBAY_MQTT_MAX_INFLIGHT="9") == (0, "9\n", False)
    assert get("mqtt.max_inflight") == (0, "7\n", False)
    assert get("mqtt.nothing") == (2, "", True)


@pytest.mark.parametrize("cli", [False, True])
def test_forked_broker_is_a_child_of_the_test_and_reports_how_it_ended(tmp_path: Path, cli: bool) -> None:
    with Broker(tmp_path / "data", cli=cli) as broker:
        assert is_forked(broker.pid)
        assert f"PPid:\t{os.getpid()}\n" in Path(f"/proc/{broker.pid}/status").read_text()
        broker.kill9()
        assert broker.process.returncode == -signal.SIGKILL
        assert broker.start().sigterm() == 0


def test_code_that_must_run_at_the_start_gets_a_new_interpreter(tmp_path: Path) -> None:
    env = running_first(tmp_path, "import os; print(os.getpid(), flush=True); os._exit(0)")
    with subprocess.Popen([sys.executable, "-P", "-m", "gateway"], env=env, stdout=subprocess.PIPE) as process:
        assert int(process.stdout.read()) == process.pid


@pytest.mark.parametrize(("number", "exit_code"), [(signal.SIGTERM, 0), (signal.SIGKILL, -signal.SIGKILL)])
def test_forked_web_process_ends_with_its_stand_in_and_with_the_broker(tmp_path: Path, number, exit_code) -> None:
    port = free_port()

    def is_served() -> bool:
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", port)) == 0

    with Broker(tmp_path / "data", settings={"http.listen": f"127.0.0.1:{port}"}) as broker:
        wait_for(is_served, broker.log)
        (stand_in,) = children_of(broker.pid)
        assert "stand_in.py" in Path(f"/proc/{stand_in}/cmdline").read_text()
        broker.process.send_signal(signal.SIGSTOP)  # or it would start another too soon
        os.kill(stand_in, number)
        wait_for(lambda: not is_served())
        broker.process.send_signal(signal.SIGCONT)
        wait_for(lambda: f"exited with status {exit_code}" in broker.log() and is_served(), broker.log)
        broker.kill9()
        wait_for(lambda: not is_served())
