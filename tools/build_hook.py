"""Compile the hot modules while a wheel is built; where that fails, build an interpreted wheel and say so.

HATCH_BUILD_HOOKS_ENABLE=1 makes such a failure an error, and 0 skips the compiler.
MYPYC_OPT_LEVEL=0 compiles in a fraction of the time, to slower code.
"""

import contextlib
import os
import shlex
import subprocess
import sys
import sysconfig
from pathlib import Path
from typing import Any

from hatch_mypyc.plugin import MypycBuildHook
from hatchling.builders.hooks.plugin.interface import BuildHookInterface

FALLBACK = "installing interpreted, which is slower"


class OptionalCompile(BuildHookInterface[Any]):
    _mypyc: Any = None

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if version == "editable" or "HATCH_BUILD_HOOKS_ENABLE" in os.environ or sys.platform != "linux":
            return
        if not _has_compiler():
            _notice(
                "no C compiler with Python.h (apt-get install gcc python3-dev): installing interpreted, which is slower"
            )
            return
        _notice("compiling, which takes several minutes ...")
        flags = [line for line in Path(self.root, "tools/cflags").read_text().splitlines() if not line.startswith("#")]
        os.environ["CPPFLAGS"] = " ".join([*flags, os.environ.get("CPPFLAGS", "")])
        config = dict(self.build_config.target_config["hooks"]["mypyc"])
        if level := os.environ.get("MYPYC_OPT_LEVEL"):
            config["options"] = config["options"] | {"opt_level": level}
        self._mypyc = MypycBuildHook(
            self.root, config, self.build_config, self.metadata, self.directory, self.target_name, self.app
        )
        try:
            self._mypyc.initialize(version, build_data)
        except Exception as error:  # the plugin raises no other type
            self._mypyc.clean([version])
            print(error, file=sys.stderr)
            _notice("compilation failed (pip install -v shows why): " + FALLBACK)

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        """Remove the extension modules from a checkout, where they would shadow the sources."""
        if self._mypyc is not None:
            self._mypyc.clean([version])


def _has_compiler() -> bool:
    compiler = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc")
    line = [*compiler, "-fsyntax-only", "-x", "c", f"-I{sysconfig.get_path('include')}", "-"]
    try:
        return subprocess.run(line, input=b"#include <Python.h>\n", capture_output=True, check=False).returncode == 0
    except OSError:
        return False


def _notice(text: str) -> None:
    """Print a notice, also directly to the terminal, since pip hides the output of a successful build."""
    print(f"forebay: {text}", file=sys.stderr)
    if not sys.stderr.isatty():
        with contextlib.suppress(OSError), open("/dev/tty", "w") as terminal:
            print(f"\nforebay: {text}", file=terminal)


def get_build_hook() -> type[OptionalCompile]:
    return OptionalCompile
