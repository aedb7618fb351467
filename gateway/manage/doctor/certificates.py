"""Findings about the certificates that the gateway presents, and the CAs and revocation lists that it trusts."""

from collections.abc import Iterator, Sequence

from gateway.broker.services.alarms import faults
from gateway.common.auth.certificates import kind_of
from gateway.common.problems.catalogue import RENEW_CERTIFICATE
from gateway.common.problems.findings import GATEWAY, HERE, WARNING
from gateway.common.problems.problem import filled
from gateway.common.status.process import CertificateRow
from gateway.manage.doctor.finding import Finding, finding_of


def check(rows: Sequence[CertificateRow]) -> Iterator[Finding]:
    """Return the findings for the ``certificates`` of a status report."""
    yield from map(finding_of, faults.of_certificates(rows))
    for row in rows:
        if row["error"]:
            what = f"the {kind_of(row['name'])} {row['name']} cannot be renewed"
            remedy = filled(RENEW_CERTIFICATE, row)
            yield Finding("certificate_not_renewed", WARNING, what, row["error"], remedy, GATEWAY, HERE)
