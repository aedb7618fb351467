"""The command that runs a module of the gateway in another process."""

import sys


def python_command(module: str, *arguments: str) -> list[str]:
    """Like this process, the new one may have to ignore the modules in its working directory."""
    safe_path = ["-P"] if sys.flags.safe_path else []
    return [sys.executable, *safe_path, "-m", module, *arguments]
