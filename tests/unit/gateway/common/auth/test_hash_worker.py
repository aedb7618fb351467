"""Password verification in worker processes, tested with real processes."""

import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from argon2 import PasswordHasher

from gateway.common.auth import hash_worker
from gateway.common.auth.hash_worker import NICENESS, HashWorkers, matches
from tests.support.process.harness import beside_env

CHEAP = PasswordHasher(time_cost=1, memory_cost=8, parallelism=1)
RIGHT = CHEAP.hash(b"right")


@pytest.fixture
def made() -> Iterator[HashWorkers]:
    hashing = HashWorkers()
    yield hashing
    hashing.close()


def pids(made: HashWorkers) -> list[int]:
    return [process.pid for process in made._free]


def test_password_check_works_with_a_thousand_open_connections() -> None:
    code = f"""
import os
from gateway.common.auth import hash_worker
from gateway.common.system import process
process.raise_descriptor_limit()
while os.dup(1) < 1100: pass
assert hash_worker.HashWorkers().verify({RIGHT!r}, b"right")
"""
    subprocess.run([sys.executable, "-c", code], env=beside_env(), check=True)


def test_passwords_are_verified_in_one_low_priority_process(made: HashWorkers) -> None:
    assert made.verify(RIGHT, b"right")
    (pid,) = pids(made)
    for password in (b"wrong", b"", b"right\n", b"\xff\x00", bytes(60_000)):
        assert not made.verify(RIGHT, password)
    assert made.verify(CHEAP.hash(b"\xff\x00\n"), b"\xff\x00\n")
    assert not made.verify("no hash at all", b"right")
    assert pids(made) == [pid]
    assert os.getpriority(os.PRIO_PROCESS, pid) == min(os.getpriority(os.PRIO_PROCESS, 0) + NICENESS, 19)
    assert os.sched_getscheduler(pid) == os.sched_getscheduler(0)
    assert b"right" not in Path(f"/proc/{pid}/cmdline").read_bytes()


def test_each_thread_gets_its_own_worker(made: HashWorkers) -> None:
    together, found = threading.Barrier(3), []

    def verify() -> None:
        together.wait()
        found.append(made.verify(RIGHT, b"right"))

    threads = [threading.Thread(target=verify) for _ in range(3)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert found == [True] * 3
    assert 1 <= len(pids(made)) <= 3


def test_exited_worker_is_replaced(made: HashWorkers) -> None:
    assert made.verify(RIGHT, b"right")
    (process,) = made._free
    process.kill()
    process.wait()
    assert made.verify(RIGHT, b"right")
    assert pids(made) != [process.pid]


@pytest.mark.parametrize("password", [b"right", bytes(60_000)], ids=["short", "longer than the pipe"])
def test_stopped_worker_is_killed_and_the_login_gets_its_answer(
    made: HashWorkers, monkeypatch: pytest.MonkeyPatch, password: bytes
) -> None:
    process = made._acquire()
    made._release(process)
    process.send_signal(signal.SIGSTOP)
    os.waitpid(process.pid, os.WUNTRACED)
    monkeypatch.setattr(hash_worker, "TIMEOUT_S", 0.05)
    try:
        assert made.verify(RIGHT, password) == (password == b"right")
        assert process.returncode == -signal.SIGKILL
    finally:
        process.kill()


def test_a_new_worker_starts_after_all_workers_of_a_burst_have_exited(made: HashWorkers) -> None:
    for process in [made._acquire() for _ in range(3)]:
        made._release(process)
        process.kill()
        process.wait()
    assert made.verify(RIGHT, b"right")
    assert [process.poll() for process in made._free] == [None]


def test_hashing_falls_back_to_the_main_process_if_no_worker_can_start(
    made: HashWorkers, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "executable", "/nothing")
    assert made.verify(RIGHT, b"right")
    assert not made.verify(RIGHT, b"wrong")
    assert pids(made) == []


def test_close_ends_all_workers(made: HashWorkers) -> None:
    assert made.verify(RIGHT, b"right")
    (process,) = made._free
    made.close()
    assert process.returncode is not None
    assert made.verify(RIGHT, b"right"), "what was under way still gets its answer"
    assert pids(made) == []


def ended(given: bytes) -> tuple[int, bytes]:
    line = [sys.executable, "-m", "gateway.common.auth.hash_worker"]
    done = subprocess.run(line, input=given, capture_output=True, env=beside_env(), check=False, timeout=60)
    assert done.stderr == b""
    return done.returncode, done.stdout


def test_worker_exits_at_end_of_input() -> None:
    line = f"{RIGHT} {b'right'.hex()}\n".encode()
    assert ended(b"") == (0, b"")
    assert ended(line + line + f"{RIGHT} {b'wrong'.hex()}\n{RIGHT} \n".encode()) == (0, b"1\n1\n0\n0\n")
    assert ended(line + line[:-1]) == (0, b"1\n"), "half a line is no question"


def test_worker_exits_when_idle() -> None:
    reading, writing = os.pipe()
    with open(reading, "rb") as questions:
        hash_worker.main(questions, 0.01)
    os.close(writing)


def test_hash_matches_only_the_right_password() -> None:
    assert matches(RIGHT, b"right")
    assert not matches(RIGHT, b"wrong")
    assert not matches("", b"")
