"""A machine or a cgroup with too little memory is told so, and is not advised to compile."""

import os
import runpy
import sys

import pytest

from tests.support.process.harness import REPO

SCRIPT = str(REPO / "tools/compile_memory.py")
TOOL = runpy.run_path(SCRIPT)
GIB = 1 << 30
V1_UNLIMITED = 9223372036854771712


def give_ram(monkeypatch, size):
    monkeypatch.setattr(os, "sysconf", {"SC_PHYS_PAGES": size // 4096, "SC_PAGE_SIZE": 4096}.get)


@pytest.mark.parametrize(
    ("cgroups", "files", "expected_gib"),
    [
        ("0::/", {"memory.max": 2 * GIB}, 2),
        ("0::/user.slice/job", {"user.slice/job/memory.max": "max", "user.slice/memory.max": GIB}, 1),
        ("0::/user.slice/job", {"user.slice/job/memory.max": "max", "other.slice/memory.max": GIB}, 8),
        ("0::/job", {"job/memory.max": 16 * GIB}, 8),
        ("5:cpu:/\n4:memory:/job\n0::/", {"memory/job/memory.limit_in_bytes": 2 * GIB}, 2),
        ("4:memory:/docker/hidden", {"memory/memory.limit_in_bytes": GIB}, 1),
        ("4:memory:/", {"memory/memory.limit_in_bytes": V1_UNLIMITED}, 8),
        (None, {}, 8),
    ],
)
def test_the_lowest_of_ram_and_the_cgroups_limits_counts(cgroups, files, expected_gib, tmp_path, monkeypatch):
    give_ram(monkeypatch, 8 * GIB)
    contents = {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    if cgroups:
        contents["proc/self/cgroup"] = cgroups
    for name, text in contents.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    memory = TOOL["usable_memory"](tmp_path)
    assert memory.size == expected_gib * GIB
    assert ("cgroup" in memory.holder) == (expected_gib < 8)


def test_three_gib_are_just_enough():
    enough, too_little = (TOOL["Memory"](size, "this machine has") for size in (3 * GIB, 3 * GIB - 4096))
    assert TOOL["refusal"](enough) == "" and "make compile" in TOOL["advice"](enough)
    assert "needs 3 GiB of memory, but this machine has 2.9 GiB" in TOOL["refusal"](too_little)
    assert "make compile" not in TOOL["advice"](too_little)


def test_a_small_machine_compiles_only_on_request(monkeypatch):
    give_ram(monkeypatch, GIB // 2)
    monkeypatch.setattr(sys, "argv", [SCRIPT, "require"])
    monkeypatch.delenv("FOREBAY_LOW_MEMORY", raising=False)
    with pytest.raises(SystemExit, match=r"needs 3 GiB .* 0\.5 GiB.* FOREBAY_LOW_MEMORY=1"):
        runpy.run_path(SCRIPT, run_name="__main__")
    monkeypatch.setenv("FOREBAY_LOW_MEMORY", "1")
    runpy.run_path(SCRIPT, run_name="__main__")
