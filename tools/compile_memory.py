"""Tell whether this machine has the memory to compile the core.

``compile_memory.py require`` fails with the reason if it has not, unless FOREBAY_LOW_MEMORY is set.
``compile_memory.py advise`` prints what ``make run`` says of an interpreted core.
"""

import contextlib
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

GIB: Final = 1 << 30
NEEDED_BYTES: Final = 3 * GIB  # gcc takes 2.3 GiB, while the build's Python holds the rest
OVERRIDE: Final = "FOREBAY_LOW_MEMORY"


class Memory(NamedTuple):
    size: int
    holder: str  # the start of a sentence that ends with the size


def usable_memory(root: Path = Path("/")) -> Memory:
    """Return the machine's RAM, or the limit of this process's cgroup if that is lower. Swap does not count."""
    ram = Memory(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"), "this machine has")
    limits = [Memory(limit, "this container or cgroup is limited to") for limit in _cgroup_limits(root)]
    return min([ram, *limits])


def _cgroup_limits(root: Path) -> Iterator[int]:
    """Yield the limits of this process's cgroup and of its parents. A container sees its own limit at the top."""
    try:
        lines = (root / "proc/self/cgroup").read_text().splitlines()
    except OSError:
        return
    for line in lines:
        _number, controllers, name = line.split(":", 2)
        if not controllers:  # version 2
            top, file = root / "sys/fs/cgroup", "memory.max"
        elif "memory" in controllers.split(","):
            top, file = root / "sys/fs/cgroup/memory", "memory.limit_in_bytes"
        else:
            continue
        group = Path(name.lstrip("/"))
        for folder in (group, *group.parents):
            with contextlib.suppress(OSError, ValueError):  # no such file, or "max"
                yield int((top / folder / file).read_text())


def refusal(memory: Memory) -> str:
    """Return why the compiler should not start, or ""."""
    if memory.size >= NEEDED_BYTES:
        return ""
    tenths = memory.size * 10 // GIB  # rounded down, so that too little never reads as 3.0
    return (
        f"compiling needs {NEEDED_BYTES // GIB} GiB of memory, but {memory.holder} {tenths / 10} GiB. "
        "Forebay also runs without compiling, and a release's packages are compiled already. "
        f"If there is enough swap, set {OVERRIDE}=1 to compile anyway"
    )


def advice(memory: Memory) -> str:
    if memory.size < NEEDED_BYTES:
        return "running without the optimised core, which a release's packages, containers and images have"
    return "running without the optimised core; 'make compile' builds it in some minutes, which saves CPU time"


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["require"]:
            if not os.environ.get(OVERRIDE) and (reason := refusal(usable_memory())):
                sys.exit(f"forebay: {reason}")
        case ["advise"]:
            print(f"forebay: {advice(usable_memory())}", file=sys.stderr)
        case _:
            sys.exit(__doc__)
