"""Check that buffered messages reach their collector with the time at which they arrived."""

from collections.abc import Iterator

from gateway.common.base.destinations import uplink_name
from gateway.common.base.stamp import is_sparkplug
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found, argument
from gateway.common.settings.groups.collector import set_command
from gateway.common.status.diagnostics import Client
from gateway.manage.doctor import checks
from gateway.manage.doctor.snapshot_index import Case


@checks.cheap
def check(case: Case) -> Iterator[Found]:
    stamped = case.snapshot.timestamped
    yield from _untrusted_gateways(case, stamped)
    yield from _queues_without_times(case, stamped)


def _gets_times(case: Case, client_id: str, stamped: frozenset[str]) -> bool:
    rule = case.rule(client_id)
    return (client_id if rule is None else rule.client_id) in stamped


def _untrusted_gateways(case: Case, stamped: frozenset[str]) -> Iterator[Found]:
    """Report each line gateway whose messages reach a destination with this gateway's times in place of its own."""
    publishers = {
        route.publisher
        for route, targets in case.routes
        if case.is_gateway(route.publisher) and any(_gets_times(case, name, stamped) for name in targets)
    }
    for name in sorted(publishers):
        client = case.clients.get(name)
        if client is not None and client.connected and not client.times_trusted:
            yield case.of_publisher(catalogue.GATEWAY_UNTRUSTED, name, fix=_how_to_trust(client))


def _how_to_trust(client: Client) -> str:
    if not client.is_v5:
        return "let that gateway use MQTT 5, which can carry the times"
    if not client.user:
        return "forebay uplink admit NAME --topic FILTER, and give that gateway this user and password"
    return f"forebay uplink admit {argument(client.user)}"


def _queues_without_times(case: Case, stamped: frozenset[str]) -> Iterator[Found]:
    """Report each queue that gets plain topics without their time. It is a note, since payloads may have their own."""
    topics: dict[str, str] = {}
    for route, targets in case.routes:
        if not route.sparkplug and not is_sparkplug(route.topic.encode()):
            topics |= {name: route.topic for name in targets if name not in topics}
    for name, topic in topics.items():
        rule = case.rule(name)
        if not case.sessions[name].persistent or _gets_times(case, name, stamped):
            continue
        if uplink := uplink_name(name):
            fix = f'timestamp = "payload" in the [[uplink]] row of {uplink}'
        elif rule is not None:
            fix = f"{set_command(rule.name, ['timestamp'])}, and let it read that field"
        elif name.startswith(("$", "collect-")):
            continue  # a shared subscription or a service; forebay collect requests the time itself
        else:
            fix = "add it as a destination with forebay collector add and --values or --timestamp"
        yield case.of_collector(catalogue.ARRIVAL_TIME_MISSING, name, topic=topic, fix=fix)
