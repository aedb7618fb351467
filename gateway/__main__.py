"""The start of the command ``forebay``, which is also ``python -m gateway``."""

import atexit
import gc
from typing import Final

OBJECTS_PER_COLLECTION: Final = 200_000  # a short command creates fewer


def main() -> None:
    """Run the command without searching its modules for garbage, which took a third of a short command's CPU time."""
    gc.set_threshold(OBJECTS_PER_COLLECTION)
    atexit.register(gc.freeze)  # the interpreter would search once more as it ends
    from gateway.cli.main import main as run_command

    run_command()


if __name__ == "__main__":
    main()
