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
    from gateway.manage.operations.report import open_gaps, read_stored
    from gateway.services.report.state import stored_destinations

    facts: HealthFacts = gateway.ask("health")
    findings = report(gateway.ask("doctor"), Ask(with_qos0=False)).findings
    gaps = open_gaps(gateway)
    known = stored_destinations(read_stored(gateway).rows) if gaps else {}
    undeclared = {one.name for one in known.values() if one.may_be_ignored}
    return judge(facts["alarms"], findings, gaps, facts["restart_pending"], undeclared)
