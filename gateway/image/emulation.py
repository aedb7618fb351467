"""Run programs of another architecture on the build machine, through QEMU and binfmt_misc."""

import os
from pathlib import Path
from typing import Final

from gateway.image.build_tools import environment, run
from gateway.image.plan import BuildError, Plan

BINFMT: Final = Path("/proc/sys/fs/binfmt_misc")
RULES: Final = Path("/usr/lib/binfmt.d")  # from qemu-user-static; systemd registers them where it runs


def allow(plan: Plan, binfmt: Path = BINFMT, rules: Path = RULES) -> None:
    """Register QEMU for the plan's architecture, if necessary. Raises BuildError."""
    if os.uname().machine == plan.machine:
        return
    name = f"qemu-{plan.machine}"
    rule = rules / f"{name}.conf"
    if not rule.is_file():
        raise BuildError(f"{rule}: not found: run apt-get install qemu-user-static arch-test")
    if not (binfmt / "register").exists():
        run(["mount", "-t", "binfmt_misc", "binfmt_misc", binfmt], environment(0))
    if (binfmt / name).exists():
        return
    try:
        (binfmt / "register").write_bytes(rule.read_bytes().rstrip(b"\n"))
    except OSError as error:
        raise BuildError(f"{binfmt}/register: {error.strerror}: {plan.arch} programs cannot be run here") from None
