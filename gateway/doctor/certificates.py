"""Findings about the certificates that the gateway presents."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from gateway.doctor.finding import ERROR, GATEWAY, WARNING, Finding
from gateway.doctor.store import HERE
from gateway.util.units import span

WARN_S: Final = 30 * 86_400


def check(rows: Iterable[Mapping[str, Any]]) -> Iterator[Finding]:
    """Judge the ``certificates`` of a status."""
    for row in rows:
        name, left = f"the certificate {row['name']}", row["expires_in_s"]
        remedy = f"replace {row['file']} (forebay cert upload, or forebay cert renew), and check the clock"
        if left <= 0:
            what = f"{name} expired {span(-left * 1000)} ago"
            yield Finding("certificate_expired", ERROR, what, "peers refuse TLS connections", remedy, GATEWAY, HERE)
        elif left < WARN_S:
            what = f"{name} expires in {span(left * 1000)}"
            why = f"peers will then refuse it; it is {'' if row['renews'] else 'not '}renewed automatically"
            yield Finding("certificate_expiring", WARNING, what, why, remedy, GATEWAY, HERE)
        if row["error"]:
            what = f"{name} cannot be renewed"
            yield Finding("certificate_not_renewed", WARNING, what, row["error"], remedy, GATEWAY, HERE)
