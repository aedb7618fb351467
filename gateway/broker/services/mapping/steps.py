"""Work that is done in steps, between which the caller may let the event loop run."""

from collections.abc import Generator
from typing import Final

type Steps[T] = Generator[None, None, T]

STEP_VALUES: Final = 200  # handled in one step


def finish[T](steps: Steps[T]) -> T:
    """Run the remaining steps at once, and return their result."""
    try:
        while True:
            next(steps)
    except StopIteration as end:
        result: T = end.value
        return result
