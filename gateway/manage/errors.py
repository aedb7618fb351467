"""The exit code and message of each expected failure of a management operation."""

from typing import Final, NamedTuple

from gateway.common.errors import NoBrokerError, RefusedError, UsageError
from gateway.common.messages import Message
from gateway.common.util.masking import mask_urls
lazy from gateway.appliance.image.plan import BuildError
lazy from gateway.appliance.service_install import ServiceError
lazy from gateway.broker.store.admin.queue_reader import QueueError
lazy from gateway.broker.store.db.connection import StoreError
lazy from gateway.broker_access.backup import BackupError, VersionError
lazy from gateway.common.auth.ca import CertificateError, SubjectError
lazy from gateway.common.auth.passwords import AuthError, UserError
lazy from gateway.common.auth.policy import AccessError
lazy from gateway.common.auth.tokens import HolderError, TokenError
lazy from gateway.common.installation.privileged import PrivilegedError
lazy from gateway.common.settings.table import SettingsError

FAILED: Final = 1
INVALID: Final = 2
UNREACHABLE: Final = 3


class Failure(NamedTuple):
    exit_code: int
    message: str


def failure_of(error: Exception) -> Failure | None:
    """Describe an expected failure in one line; None if the error is a bug."""
    failure = _failure_of(error)
    return failure and failure._replace(message=_masked(failure.message))


def _masked(text: str) -> str:
    """Mask the secrets in URLs. A ``Message`` keeps its parts."""
    if not isinstance(text, Message):
        return mask_urls(text)
    fields = {name: mask_urls(value) if isinstance(value, str) else value for name, value in text.parts.fields.items()}
    return Message(text.parts._replace(fields=fields))


def _failure_of(error: Exception) -> Failure | None:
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
        RefusedError,
        AuthError,
        AccessError,
        CertificateError,
        StoreError,
        BackupError,
        QueueError,
        TokenError,
        ServiceError,
        BuildError,
        PrivilegedError,
    )
    return Failure(FAILED, str(error)) if isinstance(error, refusals) else None
