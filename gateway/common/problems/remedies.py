"""Choose the next step from the words with which a server, or the system, has refused a connection or a write."""

import re
from typing import Final

from gateway.common.problems.problem import argument
from gateway.common.status.sessions import NOT_ADMITTED, TLS_FAILED, WRONG_PASSWORD

UNTRUSTED: Final = (
    "add the certificate of the server's CA in this destination's form (the button Change on its page opens it), and "
    "check that the address has the server's name"
)
WRONG_LOGIN: Final = (
    "enter the right user and password, or token, in this destination's form (the button Change on its page opens it)"
)
LACKS_RIGHT: Final = "ask the server's administrator to let this login write"
HOST_NOT_ALLOWED: Final = "ask the server's administrator to allow the gateway's address in its pg_hba.conf"
DISK_FULL: Final = "make room on the server's disk"
AT_LIMIT: Final = "make room on the server's disk, or raise its limits"
NO_DATABASE: Final = "create the database, or correct its name"
RESTORING: Final = "wait until the restore has ended"
UNREACHABLE: Final = "start the server, or check its address and the network"
REJECTS: Final = "check the login's rights on that broker, and this destination's topic prefix, QoS and preset"
OTHER_VERSION: Final = (
    "choose the broker's MQTT version, usually 3.1.1, in this destination's form (the button Change on its page opens "
    "it)"
)
UNKNOWN: Final = "check the server, its network and the login"

_BY_WORDS: Final = (  # the first match counts
    (OTHER_VERSION, r"unsupported protocol version \(0x84\)"),
    (UNTRUSTED, r"certificate verify failed|certificate_verify_failed|(server|root|issuer|signed) certificate"),
    (UNTRUSTED, r"certificate is not valid for"),
    (DISK_FULL, r"no space left|disk full|disk quota|could not extend file"),
    (LACKS_RIGHT, r"permission|not authorized to|http 403|cannot be created|cannot see the table"),
    (WRONG_LOGIN, r"password|authoriz(ation|ed)|http 401|authenticat|role \S+ does not exist"),
    (HOST_NOT_ALLOWED, r"pg_hba"),
    (NO_DATABASE, r"(database|bucket)\b.*(not found|does not exist)"),
    (RESTORING, r"restore"),
    (UNREACHABLE, r"connection refused|timed? ?out|no answer|unreachable|no route|shutting"),
    (UNREACHABLE, r"resolve|name resolution|name or service"),
)
_FOR_CLIENTS: Final = {
    WRONG_PASSWORD: "correct its password in the MQTT settings of the device or program; if nobody knows the "
    "password, first give its account on the gateway a new one",
    TLS_FAILED: "correct its certificate or its TLS settings",
    NOT_ADMITTED: "correct its client id, login or will, or the gateway's rules",
}
_OUTPUT_OPTIONS: Final = {UNTRUSTED: "--tls-ca FILE", WRONG_LOGIN: "--password-file FILE"}


def remedy_for(cause: str) -> str:
    return next((remedy for remedy, words in _BY_WORDS if re.search(words, cause.lower())), UNKNOWN)


def command_for_output(remedy: str, name: str) -> str:
    """Return what follows a remedy in a terminal: the command that does the same as its button, if there is one."""
    options = _OUTPUT_OPTIONS.get(remedy)
    if options is None:
        return ""
    other = " (for a token, use --token-file)" if remedy == WRONG_LOGIN else ""
    return f"; in a terminal{other}: forebay output set {options} {argument(name)}"


def remedy_for_rejection(cause: str) -> str:
    """Return the step for a broker that has accepted the login, but not the messages. Its reasons are MQTT's."""
    if "not authorized" in cause.lower():
        return LACKS_RIGHT
    return AT_LIMIT if "quota exceeded" in cause.lower() else REJECTS


def remedy_for_client(code: str) -> str:
    """Return the step for a client that this gateway refuses, by the code of that refusal."""
    return _FOR_CLIENTS.get(code, _FOR_CLIENTS[NOT_ADMITTED])
