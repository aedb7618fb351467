"""Find the cause of a failed outgoing connection, as a code of ``gateway.common.status.failures``."""

import errno
import socket
import ssl
from http import HTTPStatus
from typing import Final

from gateway.common.status import failures

_BY_VERIFY_CODE: Final = {  # OpenSSL's X509_V_ERR_*
    9: failures.CERTIFICATE_NOT_YET_VALID,
    10: failures.CERTIFICATE_EXPIRED,
    62: failures.WRONG_HOST_NAME,
    64: failures.WRONG_HOST_NAME,  # an IP address
}
_NO_WAY: Final = (errno.ECONNREFUSED, errno.ENETUNREACH, errno.ENETDOWN, errno.EHOSTUNREACH, errno.EHOSTDOWN)
_ANSWERS_WITHOUT_TLS: Final = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE")  # before and since OpenSSL 3.2
_BY_HTTP_STATUS: Final[dict[int, str]] = {
    HTTPStatus.UNAUTHORIZED: failures.WRONG_LOGIN,
    HTTPStatus.FORBIDDEN: failures.LACKS_RIGHT,
    HTTPStatus.PROXY_AUTHENTICATION_REQUIRED: failures.PROXY_REFUSES,
    HTTPStatus.REQUEST_TIMEOUT: failures.NO_ANSWER,
    HTTPStatus.TOO_MANY_REQUESTS: failures.AT_LIMIT,
    HTTPStatus.BAD_GATEWAY: failures.UNREACHABLE,
    HTTPStatus.GATEWAY_TIMEOUT: failures.NO_ANSWER,
    HTTPStatus.INSUFFICIENT_STORAGE: failures.DISK_FULL,
}


def cause_of_error(error: BaseException | None) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        return _BY_VERIFY_CODE.get(error.verify_code, failures.UNTRUSTED)
    if isinstance(error, ssl.SSLError) and getattr(error, "reason", None) in _ANSWERS_WITHOUT_TLS:
        return failures.NO_TLS
    if isinstance(error, TimeoutError | socket.gaierror) or (isinstance(error, OSError) and error.errno in _NO_WAY):
        return failures.UNREACHABLE
    return failures.UNKNOWN


def cause_of_http_status(status: int) -> str:
    return _BY_HTTP_STATUS.get(status, failures.UNKNOWN)
