"""What all tests share: the check of the build, fixed seeds, the virtual clock, forking and the marker ``needs``."""

import asyncio
import contextlib
import fcntl
import gc
import importlib
import os
import signal
import time
from collections.abc import Callable, Generator, Mapping
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

from tests.support.peers.required import require
from tests.support.process.fork_server import forking
from tests.support.process.harness import modules_to_compile
from tests.support.process.patient_loop import PatientLoop

EXPECT = os.environ.get("FOREBAY_EXPECT", "")
SEED = os.environ.get("FOREBAY_SEED")

pytest_plugins = [
    "tests.runner.brief",
    "tests.runner.caches",
    "tests.runner.costly",
    "tests.runner.cpu_times",
    "tests.runner.isolation",
    "tests.runner.selection",
    "tests.runner.shares",
    "tests.support.aged.fixtures",
    "tests.support.peers.shared_databases",
]

# A busy machine is no finding.
settings.register_profile(
    "forebay", deadline=None, suppress_health_check=[HealthCheck.too_slow], derandomize=SEED is None
)
settings.load_profile("forebay")
if SEED is None:
    # Hypothesis parses every loaded module for constants to try, so its examples would depend on the earlier tests.
    providers.is_local_module_file = lambda _: False


def _is_compiled(name: str) -> bool:
    return str(importlib.import_module(name).__file__).endswith(".so")


def pytest_report_header() -> str:
    import gateway.mqtt.packets as packets

    kind = "compiled" if _is_compiled("gateway.mqtt.packets") else "interpreted"
    return f"forebay: {kind}, from {Path(str(packets.__file__)).parent.parent}"


def pytest_asyncio_loop_factories() -> Mapping[str, Callable[[], asyncio.AbstractEventLoop]]:
    return {"asyncio": PatientLoop}


@pytest.fixture
async def virtual_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the timeouts of an asynchronous test expire without the wait. The other clocks follow the loop's."""
    loop, real_ns = asyncio.get_running_loop(), time.clock_gettime_ns
    boot_utc_ns = time.time_ns() - int(loop.time() * 1e9)

    def virtual_ns(clock: int) -> int:
        return int(loop.time() * 1e9) if clock == time.CLOCK_BOOTTIME else real_ns(clock)

    loop.use_virtual_clock()
    monkeypatch.setattr(time, "monotonic", loop.time)
    monkeypatch.setattr(time, "clock_gettime_ns", virtual_ns)
    monkeypatch.setattr(time, "time_ns", lambda: boot_utc_ns + virtual_ns(time.CLOCK_BOOTTIME))


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keep the garbage collector away from the modules and test items, which live as long as the process."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(20_000)  # Python's 700 makes a test that builds many objects collect most of the time
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, object, object]:
    """Let one worker compile a test module, so that the others find its bytecode."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    with collector.path.open() as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


def pytest_runtest_setup(item: pytest.Item) -> None:
    for marker in item.iter_markers("needs"):
        require(*marker.args, **marker.kwargs)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    with contextlib.nullcontext() if item.get_closest_marker("no_fork") else forking():
        return (yield)


@pytest.hookimpl(tryfirst=True)  # before Hypothesis reads its seed
def pytest_configure(config: pytest.Config) -> None:
    """Check that the requested build (compiled or interpreted) is the one under test."""
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:  # a background job's; what tests start would inherit it
        signal.signal(signal.SIGINT, signal.default_int_handler)
    if config.option.hypothesis_seed is None:
        config.option.hypothesis_seed = SEED
    if not EXPECT:
        return
    wrong = [name for name in modules_to_compile() if _is_compiled(name) is not (EXPECT == "compiled")]
    if wrong:
        raise pytest.UsageError(f"expected everything {EXPECT}, but these are not: {', '.join(wrong)}")
