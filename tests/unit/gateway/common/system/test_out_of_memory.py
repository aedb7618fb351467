"""Workbooks take turns on a small machine."""

import contextlib
import os
import threading

import pytest

from gateway.common.errors import RefusedError
from gateway.common.system import out_of_memory
from gateway.common.system.out_of_memory import export_slot


@pytest.fixture(autouse=True)
def own_slots(monkeypatch):
    monkeypatch.setattr(out_of_memory, "_SLOT_PREFIX", f"\0forebay-test-{os.getpid()}-")
    monkeypatch.setattr(out_of_memory, "_RETRY_S", 0.001)


@pytest.mark.parametrize(("ram_mib", "slots"), [(380, 1), (1900, 1), (4000, 3)])
def test_exports_beyond_the_memory_are_refused_after_a_wait(monkeypatch, ram_mib, slots):
    monkeypatch.setattr(out_of_memory, "ram_bytes", lambda: ram_mib << 20)
    monkeypatch.setattr(out_of_memory, "EXPORT_WAIT_S", 0.01)
    with contextlib.ExitStack() as running:
        for _ in range(slots):
            running.enter_context(export_slot())
        with pytest.raises(RefusedError, match="other workbooks"), export_slot():
            pass


def test_a_waiting_export_runs_after_the_first(monkeypatch):
    monkeypatch.setattr(out_of_memory, "ram_bytes", lambda: 1 << 29)
    order = []

    def export():
        with export_slot():
            order.append("second")

    second = threading.Thread(target=export)
    with export_slot():
        second.start()
        second.join(0.02)
        order.append("first")
    second.join()
    assert order == ["first", "second"]
