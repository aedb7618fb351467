"""Put the manual into every wheel. For a compiled build, also set the C compiler's flags, and clean up after it.

A build is compiled if HATCH_BUILD_HOOKS_ENABLE=1 turns on the mypyc hook, which follows this one.
"""

import os
import shutil
import subprocess
import sys
import tempfile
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
MANUAL: Final = "gateway/web/site"  # where gateway.web.manual looks for it


class WheelHook(BuildHookInterface[Any]):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self._site = tempfile.mkdtemp(prefix="forebay-manual-")
        generator = (sys.executable, "-m", "properdocs", "build", "--quiet", "--site-dir", self._site)
        subprocess.run([*generator, "--config-file", "tools/manual/properdocs.yml"], cwd=self.root, check=True)
        build_data["force_include"][self._site] = MANUAL
        if self._compiles():
            # CFLAGS would replace Python's own flags
            os.environ["CPPFLAGS"] = " ".join([*FLAGS, os.environ.get("CPPFLAGS", "")])

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        shutil.rmtree(self._site)
        if self._compiles():  # in a checkout, the extension modules would shadow the sources
            for pattern in ("*__mypyc.*.so", "gateway/**/*.so", "sparkplug/**/*.so"):
                for path in Path(self.root).glob(pattern):
                    path.unlink()

    def _compiles(self) -> bool:
        return "mypyc" in self.build_config.hook_config
