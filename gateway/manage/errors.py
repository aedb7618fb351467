"""Errors of management operations, and the exit code of each expected failure."""

from typing import Final, NamedTuple

from gateway.net.control_path import NOT_STARTED
from gateway.util.masking import mask_urls

FAILED: Final = 1
INVALID: Final = 2
UNREACHABLE: Final = 3


class UsageError(Exception):
    """An invalid argument. The message names it, its value and the allowed values."""


class RefusedError(Exception):
    """The gateway rejected the request."""


class ForbiddenError(RefusedError):
    """The caller's role does not allow the request."""


class NoBrokerError(Exception):
    """The broker is unreachable."""


class NotStartedError(NoBrokerError):
    """The broker cannot start, and only management runs. The message names the cause."""


def refusal(message: str) -> Exception:
    """Return the exception for an error response on the control socket."""
    return NotStartedError(message) if message.startswith(NOT_STARTED) else RefusedError(message)


class Failure(NamedTuple):
    exit_code: int
    message: str


def failure_of(error: Exception) -> Failure | None:
    """Describe an expected failure in one line; None if the error is a bug."""
    failure = _failure_of(error)
    return failure and failure._replace(message=mask_urls(failure.message))


def _failure_of(error: Exception) -> Failure | None:
    from gateway.appliance.privileged import PrivilegedError  # only a failure pays for these imports
    from gateway.appliance.service_install import ServiceError
    from gateway.auth.ca import CertificateError, SubjectError
    from gateway.auth.passwords import AuthError, UserError
    from gateway.auth.policy import AccessError
    from gateway.auth.tokens import HolderError, TokenError
    from gateway.settings.table import SettingsError
    from gateway.store.admin.backup import BackupError, VersionError
    from gateway.store.admin.queue_reader import QueueError
    from gateway.store.db.connection import StoreError

    if isinstance(error, SettingsError | UsageError | VersionError | UserError | HolderError | SubjectError):
        return Failure(INVALID, str(error))
    if isinstance(error, UnicodeEncodeError):  # an argument may be any bytes
        return Failure(INVALID, f"{error.object[error.start : error.end]!r}: expected text in UTF-8")
    if isinstance(error, NoBrokerError):
        return Failure(UNREACHABLE, str(error))
    if isinstance(error, OSError):
        return Failure(
            FAILED, f"{error.filename}: {error.strerror}" if error.filename else error.strerror or str(error)
        )
    refusals = (
        RefusedError, AuthError, AccessError, CertificateError, StoreError, BackupError, QueueError, TokenError,
        ServiceError, PrivilegedError,
    )  # fmt: skip
    return Failure(FAILED, str(error)) if isinstance(error, refusals) else None
