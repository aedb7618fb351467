"""Find the cause of an error of PostgreSQL, as a code of ``gateway.common.status.failures``."""

import re
import socket
import ssl
import struct
from pathlib import Path
from typing import Final

import psycopg

from gateway.common.status import failures

_BY_SQLSTATE: Final = {
    "25006": failures.READ_ONLY,  # read_only_sql_transaction
    "28P01": failures.WRONG_LOGIN,  # invalid_password
    "3D000": failures.NO_DATABASE,  # invalid_catalog_name
    "40P01": failures.LOCKED,  # deadlock_detected
    "42501": failures.LACKS_RIGHT,  # insufficient_privilege
    "53100": failures.DISK_FULL,
    "53200": failures.AT_LIMIT,  # out_of_memory
    "53300": failures.TOO_MANY_CONNECTIONS,
    "53400": failures.AT_LIMIT,  # configuration_limit_exceeded
    "55P03": failures.LOCKED,  # lock_not_available
    "57014": failures.NO_ANSWER,  # query_canceled
    "57P01": failures.UNREACHABLE,  # admin_shutdown
    "57P02": failures.UNREACHABLE,  # crash_shutdown
    "57P03": failures.UNREACHABLE,  # cannot_connect_now
}
OLD_LIBPQ: Final = "the client library is older than libpq 16, and cannot refuse to send a plain password"
_OF_POOLER: Final = "08P01"  # PgBouncer's SQLSTATE for all its errors
# For a failed connection, libpq gives only its own words and the server's. The first match counts.
_BY_WORDS: Final = (
    (failures.WRONG_HOST_NAME, r"does not match host name"),
    (failures.WEAK_LOGIN, r"authentication method requirement|older than libpq 16"),
    (failures.NO_TLS, r"server does not support ssl"),
    (failures.UNTRUSTED, r"certificate verify failed|root certificate"),
    (failures.TOO_MANY_CONNECTIONS, r"too many (clients|connections)|connection slots|no more connections"),
    (failures.LOGIN_DISABLED, r"not permitted to log in|not currently accepting connections"),
    (failures.DISK_FULL, r"no space left"),
    (failures.LACKS_RIGHT, r"permission denied for"),
    (failures.WRONG_LOGIN, r"password|authentication failed|role does not exist|no such user"),
    (failures.HOST_NOT_ALLOWED, r"pg_hba"),
    (failures.NO_DATABASE, r"database does not exist|no such database"),
    (failures.READ_ONLY, r"read-only"),
    (failures.UNREACHABLE, r"connection refused|timed? ?out|unreachable|no route|shutting down|starting up"),
    (failures.UNREACHABLE, r"resolve|translate host name|name resolution|name or service"),
)
_QUOTED_NAME: Final = re.compile(r' "[^"]*"')
_SSL_REQUEST: Final = struct.pack("!II", 8, 80877103)


def cause_of(error: psycopg.Error) -> str:
    if error.sqlstate and error.sqlstate != _OF_POOLER:
        return _BY_SQLSTATE.get(error.sqlstate, failures.UNKNOWN)
    text = _QUOTED_NAME.sub("", str(error)).lower()
    return next((cause for cause, words in _BY_WORDS if re.search(words, text)), failures.UNKNOWN)


def certificate_error(host: str, port: int, ca: Path | None, timeout_s: float) -> ssl.SSLCertVerificationError | None:
    """Repeat the TLS handshake, because libpq does not say why it refuses a certificate. No login is sent."""
    try:
        context = ssl.create_default_context(cafile=ca)
        context.check_hostname = False  # libpq names that fault itself
        context.verify_flags = ssl.VERIFY_X509_TRUSTED_FIRST  # as in libpq
        with socket.create_connection((host, port), timeout_s) as link:
            link.sendall(_SSL_REQUEST)
            if link.recv(1) == b"S":
                context.wrap_socket(link, server_hostname=host).close()
    except ssl.SSLCertVerificationError as error:
        return error
    except OSError:
        pass  # libpq's reason stands
    return None
