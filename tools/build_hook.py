"""Set the C compiler's flags for a compiled build, and clean up after it.

Like the mypyc hook that follows it, this one runs only with HATCH_BUILD_HOOKS_ENABLE=1.
"""

import os
from pathlib import Path
from typing import Any, Final

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

FLAGS: Final = (
    # Calls within the compiled unit are direct and can be inlined, instead of going through a shared library's table.
    "-fvisibility=hidden",
    "-fno-plt",
    # Part of Python's -Wall. On the generated code, this check alone takes minutes.
    "-Wno-misleading-indentation",
)


class CompilerFlags(BuildHookInterface[Any]):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        # CFLAGS would replace Python's own flags
        os.environ["CPPFLAGS"] = " ".join([*FLAGS, os.environ.get("CPPFLAGS", "")])

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        """Remove the extension modules from a checkout, where they would shadow the sources."""
        for pattern in ("*__mypyc.*.so", "gateway/**/*.so", "sparkplug/**/*.so"):
            for path in Path(self.root).glob(pattern):
                path.unlink()
