import os
from pathlib import Path

import pytest

from gateway.appliance.image.emulation import allow
from gateway.appliance.image.plan import ARCHITECTURES, BuildError, ImagePlan, read_plan

IMAGES = Path(__file__).parents[5] / "images"
RULE = b":qemu-test:M::\\x7fELF:\\xff:/usr/bin/qemu:OPF"


def plans() -> tuple[ImagePlan, ImagePlan]:
    """Return one plan for this machine's architecture and one for another."""
    found = [read_plan(IMAGES, "x86-64"), read_plan(IMAGES, "arm64")]
    found.sort(key=lambda plan: ARCHITECTURES[plan.arch] != os.uname().machine)
    return found[0], found[1]


def test_native_architecture_needs_no_emulation(tmp_path: Path) -> None:
    own = plans()[0]
    if os.uname().machine in ARCHITECTURES.values():
        (tmp_path / "register").touch()
        (tmp_path / f"qemu-{ARCHITECTURES[own.arch]}.conf").write_bytes(RULE)
        allow(own.arch, tmp_path, tmp_path)
        assert (tmp_path / "register").read_bytes() == b""


def test_qemu_is_registered_once(tmp_path: Path) -> None:
    plan = plans()[1]
    name = f"qemu-{ARCHITECTURES[plan.arch]}"
    (tmp_path / f"{name}.conf").write_bytes(RULE + b"\n")
    (tmp_path / "register").touch()
    allow(plan.arch, tmp_path, tmp_path)
    assert (tmp_path / "register").read_bytes() == RULE
    (tmp_path / "register").write_bytes(b"")
    (tmp_path / name).touch()
    allow(plan.arch, tmp_path, tmp_path)
    assert (tmp_path / "register").read_bytes() == b""


def test_error_names_a_missing_emulator(tmp_path: Path) -> None:
    plan = plans()[1]
    with pytest.raises(BuildError, match=r"qemu-\w+\.conf: not found: .*apt-get install qemu-user-static arch-test"):
        allow(plan.arch, tmp_path, tmp_path)
    (tmp_path / f"qemu-{ARCHITECTURES[plan.arch]}.conf").write_bytes(RULE)
    with pytest.raises(BuildError, match="mount failed"):
        allow(plan.arch, tmp_path / "no/folder", tmp_path)
    (tmp_path / "register").mkdir()
    with pytest.raises(BuildError, match=f"register: .*: {plan.arch} programs cannot be run here"):
        allow(plan.arch, tmp_path, tmp_path)
