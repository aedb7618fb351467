"""The one list of the checks that run outside the broker: for the command, the API, the pages and the survey.

A check is a function that yields a ``Found`` for each case. One of three decorators puts it on the list:

- ``cheap`` reads only the broker's snapshot. It runs for doctor and for the health.
- ``costly`` reads files or asks further questions. It runs only for doctor, so it yields warnings and notes.
- ``for_health`` may read files too, and runs last. It yields problems that the health shows, and doctor does not.
"""

import functools
import importlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, final

from gateway.common.problems.problem import Found
from gateway.manage.doctor.snapshot_index import Case
from gateway.manage.gateway import Gateway

# These have no checks, and the health rarely needs them.
_LOADED_ON_DEMAND: Final = ("machine_names", "machine_tables", "rated_nodes", "sample_review", "survey")


class Known(NamedTuple):
    facts: Mapping[str, Any]  # the broker's answer to the ``doctor`` command
    problems: Sequence[Found]  # of the broker's own checks, and of the cheap checks


@final
class CheckList[**Inputs]:
    def __init__(self) -> None:
        self._checks: list[Callable[Inputs, Iterable[Found]]] = []

    def __call__[Result: Iterable[Found]](self, check: Callable[Inputs, Result]) -> Callable[Inputs, Result]:
        self._checks.append(check)
        return check

    def run(self, *inputs: Inputs.args, **named: Inputs.kwargs) -> list[Found]:
        _load_checks()
        return [found for check in self._checks for found in check(*inputs, **named)]


cheap: Final = CheckList[[Case]]()
costly: Final = CheckList[[Gateway]]()
for_health: Final = CheckList[[Gateway, Known]]()


@functools.cache
def _load_checks() -> None:
    """Import the modules of this package, so that no check can be forgotten."""
    for name in sorted(path.stem for path in Path(__file__).parent.glob("[a-z]*.py")):
        if name not in _LOADED_ON_DEMAND:
            importlib.import_module(f"{__package__}.{name}")
