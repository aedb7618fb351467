"""The health verdict of the running broker."""

from gateway.auth.tokens import READ_ONLY
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation
from gateway.status.health import Health, HealthFacts


@operation("GET", "/health", READ_ONLY)
def health(gateway: Gateway) -> Health:
    """Return `ok`, `attention` or `failing`, with the reasons, worst first, and the next step for each."""
    from gateway.doctor.health import judge  # most commands need none of these
    from gateway.doctor.report import report
    from gateway.doctor.snapshot import Ask
    from gateway.manage.operations.report import open_gaps

    facts: HealthFacts = gateway.ask("health")
    findings = report(gateway.ask("doctor"), Ask(with_qos0=False)).findings
    return judge(facts["alarms"], findings, open_gaps(gateway), facts["restart_pending"])
