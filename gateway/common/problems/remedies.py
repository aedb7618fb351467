"""The next step for each cause of a destination's failure, and for a client that the gateway refuses."""

from typing import Final

from gateway.common.problems.problem import argument
from gateway.common.status import failures
from gateway.common.status.sessions import BAD_PACKET, NOT_ADMITTED, TLS_FAILED, TOO_LARGE, WRONG_PASSWORD

_IN_FORM: Final = "in this destination's form (the button Change on its page opens it)"
_ASK: Final = "ask the server's administrator to"

REMEDIES: Final = {
    failures.UNKNOWN: "check the server, its network and the login",
    failures.OWN_PROCESS: "the fault is on the gateway, not on the server: read the gateway's log, and check its "
    "memory and load",
    failures.UNREACHABLE: "start the server, or check its address and the network",
    failures.NO_ANSWER: "check the server's load and the network, or raise this destination's timeout",
    failures.PROXY_REFUSES: "check the login at the proxy, and that the proxy allows the server's address",
    failures.TOO_MANY_CONNECTIONS: f"{_ASK} close unused connections, or to raise the limit of connections",
    failures.OTHER_VERSION: f"choose the broker's MQTT version, usually 3.1.1, {_IN_FORM}",
    failures.NO_TLS: f"{_ASK} turn TLS on; or, on a trusted network, remove this destination's TLS settings, "
    "and end a PostgreSQL address with ?sslmode=disable",
    failures.UNTRUSTED: f"add the certificate of the server's CA {_IN_FORM}",
    failures.CERTIFICATE_EXPIRED: f"{_ASK} renew the expired certificate of the server or its CA; if neither has "
    "expired, correct the gateway's clock",
    failures.CERTIFICATE_NOT_YET_VALID: "correct the gateway's clock, or wait until the server's certificate is valid",
    failures.WRONG_HOST_NAME: "use a host name from the server's certificate in this destination's address, or get "
    "the server a certificate for the present address",
    failures.WRONG_LOGIN: f"enter the right user and password, or token, {_IN_FORM}; an expired password must "
    "first be renewed on the server",
    failures.WEAK_LOGIN: f"{_ASK} use scram-sha-256, or verify the server with its CA; or, on a trusted network, "
    "add require_auth=password to the options of this destination's address",
    failures.CLIENT_ID_REFUSED: "if that broker is a Forebay, give this login the session with forebay sessions "
    "reassign there; otherwise set a client id that it allows",
    failures.LOGIN_DISABLED: f"{_ASK} enable this login again",
    failures.HOST_NOT_ALLOWED: f"{_ASK} allow the gateway's address in its pg_hba.conf",
    failures.LACKS_RIGHT: f"{_ASK} let this login connect and write; PostgreSQL needs SELECT, INSERT and UPDATE on "
    "the gateway's tables, a broker needs a rule for the topics, and a recreated InfluxDB bucket needs a new token",
    failures.NO_DATABASE: "create the database, or correct its name or its retention policy",
    failures.NO_ORGANISATION: f"enter the token's organisation {_IN_FORM}",
    failures.RESTORING: "wait until the restore has ended",
    failures.NAME_TAKEN: f"give this gateway a name of its own {_IN_FORM}",
    failures.READ_ONLY: f"{_ASK} make the read-only database writable; if it is a standby, use the primary's address",
    failures.LOCKED: f"{_ASK} end the transaction that locks the table, or wait until it ends",
    failures.DISK_FULL: "make room on the server's disk",
    failures.AT_LIMIT: "make room on the server's disk, or raise its limits",
    failures.TOO_MANY_COLUMNS: "add the database again with one point for each value (--layout values), which needs "
    "few columns",
    failures.REFUSES_VALUES: f"{_ASK} correct the column, rule or limit that refuses the values",
    failures.REJECTS_MESSAGES: "check the login's rights on that broker, and this destination's topic prefix, QoS "
    "and preset",
}
_FOR_CLIENTS: Final = {
    WRONG_PASSWORD: "correct its password in the MQTT settings of the device or program; if nobody knows the "
    "password, first give its account on the gateway a new one",
    TLS_FAILED: "correct its certificate or its TLS settings",
    NOT_ADMITTED: "correct its client id, login or will, or the gateway's rules",
    TOO_LARGE: "let it send smaller messages, or raise the gateway's setting mqtt.max_packet_size",
    BAD_PACKET: "correct the message or its topic in the device or program",
}
_OUTPUT_OPTIONS: Final = {
    failures.UNTRUSTED: "--tls-ca FILE",
    failures.WRONG_HOST_NAME: "--url URL",
    failures.WRONG_LOGIN: "--password-file FILE",
    failures.NO_ORGANISATION: "--org NAME",
    failures.NAME_TAKEN: "--gateway-name NAME",
}
_OTHER_OUTPUT_OPTIONS: Final = {
    failures.WRONG_LOGIN: " (for a token, use --token-file)",
    failures.NAME_TAKEN: " (for InfluxDB, use --tag gateway=NAME, and repeat its other tags)",
}
_UPLINK_OPTIONS: Final = {
    failures.UNTRUSTED: "--tls-ca FILE",
    failures.WRONG_HOST_NAME: "--address URL",
    failures.WRONG_LOGIN: "--user USER --password-file FILE",
    failures.OTHER_VERSION: "--set version=3.1.1",
}


def remedy_for(cause: str | None) -> str:
    """A gateway of another release may give no cause, or a cause that this release does not know."""
    return REMEDIES.get(cause or failures.UNKNOWN, REMEDIES[failures.UNKNOWN])


def command_for_output(cause: str, name: str) -> str:
    """Return what follows a remedy in a terminal: the command that does the same as its button, if there is one."""
    options = _OUTPUT_OPTIONS.get(cause)
    if options is None:
        return ""
    other = _OTHER_OUTPUT_OPTIONS.get(cause, "")
    return f"; in a terminal{other}: forebay output set {options} {argument(name)}"


def command_for_uplink(cause: str | None, name: str) -> str:
    """Like ``command_for_output``."""
    options = _UPLINK_OPTIONS.get(cause or failures.UNKNOWN)
    return f"; in a terminal: forebay uplink set {options} {argument(name)}" if options else ""


def remedy_for_client(code: str) -> str:
    """Return the step for a client that this gateway refuses, by the code of that refusal."""
    return _FOR_CLIENTS.get(code, _FOR_CLIENTS[NOT_ADMITTED])
