"""Findings about the certificates that the gateway presents, and the CAs and revocation lists that it trusts."""

from collections.abc import Iterator, Sequence

from gateway.broker.services.alarms import faults
from gateway.common.auth.certificates import kind_of
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found
from gateway.common.status.process import CertificateRow


def check(rows: Sequence[CertificateRow]) -> Iterator[Found]:
    """Return the findings for the ``certificates`` of a status report."""
    yield from faults.of_certificates(rows)
    for row in rows:
        if row["error"]:
            yield catalogue.CERTIFICATE_NOT_RENEWED.found(
                row["name"], kind=kind_of(row["name"]), cause=row["error"], file=row["file"]
            )
