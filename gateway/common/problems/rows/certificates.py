"""Certificates, trust files and tokens."""

import functools
from typing import Final

from gateway.common.problems.findings import WARNING
from gateway.common.problems.problem import Diagnosis, Fault, Link, Problem
from gateway.common.problems.rows.parts import EXPIRING_FAULT, warning

_RENEW_FILE: Final = (
    "upload a new file with `forebay cert upload FILE`, or run `forebay cert renew NAME` if this gateway has issued "
    "it; and check the clock"
)
_REPLACE_TRUST_FILE: Final = (
    "get a current file from the CA, upload it with `forebay cert upload FILE`, and run `forebay config check`"
)
RENEW_CERTIFICATE: Final = (
    "replace {file}: `forebay cert upload FILE`, or `forebay cert renew NAME` if this gateway has issued it; "
    "and check the clock. No certificate outlasts its CA: the manual's Security page says how to replace that"
)
_certificate: Final = functools.partial(
    Problem,
    alarm_name="certificate_expiry",
    ends="when the file is replaced",
    recovery="the certificate {subject} no longer expires soon",
    link=Link("Open System", "/system", "Renew or replace the file.", needs_admin=True),
)
CERTIFICATE_EXPIRING: Final = _certificate(
    name="certificate_expiring",
    health_code="certificate_expiry",
    message="the {kind} {subject} expires in {left}",
    step=RENEW_CERTIFICATE,
    general_step=_RENEW_FILE,
    begins="a certificate, CA file or revocation list [expires soon](security.md#certificates-from-another-ca)",
    diagnosis=Diagnosis(
        "TLS connections will then fail; it is {renewal} automatically", severity=WARNING, code="certificate_expiring"
    ),
    spares_data=True,
    meaning="A certificate, a CA file or a revocation list expires soon.",
)
CERTIFICATE_EXPIRED: Final = _certificate(
    name="certificate_expired",
    message="the {kind} {subject} expired {ago} ago",
    step=RENEW_CERTIFICATE,
    general_step=_RENEW_FILE,
    begins="a certificate in the settings has expired",
    diagnosis=Diagnosis("peers refuse TLS connections"),
)
_client_certificate: Final = functools.partial(
    _certificate,
    step="install a new one there, from its CA or from `forebay cert renew {arg}`; if the machine is gone: "
    "`forebay source retire {arg}`, or remove its user",
    ends="when it connects with a new one, or the certificate is revoked",
    link=Link("Show the source", "/source?name={subject}", "Install a new certificate there, or remove the source."),
)
CLIENT_CERTIFICATE_EXPIRING: Final = _client_certificate(
    name="client_certificate_expiring",
    health_code="certificate_expiry",
    message="the certificate of {subject} expires in {left}",
    begins="a client's certificate expires soon",
    diagnosis=Diagnosis("its connections will then be refused", severity=WARNING, code="certificate_expiring"),
    machine_fault=EXPIRING_FAULT,
    spares_data=True,
)
CLIENT_CERTIFICATE_EXPIRED: Final = _client_certificate(
    name="client_certificate_expired",
    health_code="certificate_expired",
    message="the certificate of {subject} expired {ago} ago",
    begins="a client's certificate has expired",
    ends="when it connects with a new one, or after 30 days unless it still tries",
    diagnosis=Diagnosis("its connections are refused"),
    machine_fault=Fault("has an expired certificate", "have an expired certificate"),
)
TOKEN_EXPIRY: Final = Problem(
    name="token_expiry",
    message="the token in {subject} {expiry}",
    step="get a new token from that service, and put it in the place of this one",
    ends="when it is replaced",
    begins="NATS credentials, or an uplink's JWT or SAS token, [expire soon](monitoring.md#credentials-that-expire)",
    recovery="the token in {subject} no longer expires soon",
    diagnosis=Diagnosis("the service refuses an expired token", severity=WARNING),
    meaning="NATS credentials or the token of an uplink expire soon, or have expired.",
)
TRUST_FILE_UNUSABLE: Final = _certificate(
    name="trust_file_unusable",
    message="{subject}: {cause}",
    step="replace {file}",
    general_step=_REPLACE_TRUST_FILE,
    begins="a CA file or revocation list can admit nobody",
    diagnosis=Diagnosis("all certificates that it should verify are refused"),
    meaning="A CA file or a revocation list can admit nobody. This is only a warning if it locks out only some peers.",
)
TRUST_FILE_PARTLY_USABLE: Final = _certificate(
    name="trust_file_partly_usable",
    health_code="certificate_expiry",
    message="{subject}: {cause}",
    step="replace {file}",
    general_step=_REPLACE_TRUST_FILE,
    begins="a CA file or revocation list locks out some peers",
    diagnosis=Diagnosis(
        "some certificates that it should verify are refused", severity=WARNING, code="trust_file_unusable"
    ),
)

# Only doctor shows these

CERTIFICATE_NOT_RENEWED: Final = warning(
    name="certificate_not_renewed",
    message="the {kind} {subject} cannot be renewed",
    meaning="The automatic renewal of the gateway's certificate failed.",
    step=RENEW_CERTIFICATE,
)
