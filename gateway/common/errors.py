"""The errors with which a request to a gateway can fail.

Raise one with a ``gateway.common.messages.Message`` if a program must tell it from others, or if its text names an
option or a command, which a form cannot show.

``reraised`` and ``os_errors_as`` turn the error of a lower layer into one of these, or into a module's own.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager


class UsageError(Exception):
    """An invalid argument. The message names it, its value and the allowed values."""


class RefusedError(Exception):
    """The gateway rejected the request."""


class ForbiddenError(RefusedError):
    """The caller's role does not allow the request."""


class NoBrokerError(Exception):
    """The broker is unreachable."""


class NoAnswerError(NoBrokerError):
    """The broker runs, but has not answered in time."""


class NotStartedError(NoBrokerError):
    """The broker cannot start, and only management runs. The message names the cause."""


@contextmanager
def reraised(
    kinds: type[Exception] | tuple[type[Exception], ...], as_: Callable[[str], Exception], about: object = None
) -> Iterator[None]:
    """Raise the block's errors of these kinds as another, with the same message, or with "ABOUT: message"."""
    try:
        yield
    except kinds as error:
        raise as_(str(error) if about is None else f"{about}: {error}") from None


@contextmanager
def os_errors_as(kind: Callable[[str], Exception], about: object) -> Iterator[None]:
    """Raise the block's OSError as another kind, with a message such as "ABOUT: Permission denied"."""
    try:
        yield
    except OSError as error:
        raise kind(f"{about}: {error.strerror}") from None
