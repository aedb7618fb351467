"""Report uplinks and local clients whose queues are stalled."""

import shlex
from collections.abc import Iterator
from typing import Final

from gateway.broker.services.alarms import faults
from gateway.common.base import destinations
from gateway.common.base.destinations import describe, uplink_id
from gateway.common.problems import catalogue
from gateway.common.problems.findings import COLLECTOR
from gateway.common.problems.problem import Found
from gateway.common.problems.remedies import remedy_for, remedy_for_client
from gateway.common.status import failures
from gateway.common.status.sessions import NOT_ADMITTED, RefusedLogin
from gateway.common.status.uplinks import UplinkStatus, wait_text
from gateway.common.util.safe_csv import utc_text
from gateway.common.util.times import utc_ms
from gateway.manage.doctor import checks
from gateway.manage.doctor.snapshot_index import Case

REPEATS: Final = 3  # connections that ended the same way
OFFLINE_S: Final = 60  # without progress

_FORGOTTEN_ADVISED_MS: Final = 7 * 86_400_000


@checks.cheap
def check(case: Case) -> Iterator[Found]:
    for uplink in case.snapshot.uplinks:
        machine = f"the broker at {uplink.get('address') or ', '.join(uplink.get('addresses', ()))}"
        yield from _operation(uplink)
        yield from _state(uplink, machine)
        yield from _losses(uplink, machine)
        yield from _catching_up(uplink, machine)
    yield from _clients(case)
    for login in case.snapshot.refused_logins:
        yield _refused(login, any(rule.name == login["user"] for rule in case.gateway.collectors))


def _catching_up(uplink: UplinkStatus, machine: str) -> Iterator[Found]:
    name = uplink["name"]
    if waits := wait_text(uplink):
        yield catalogue.UPLINK_AWAITS_SUBSCRIBERS.found(name, waits=waits).at(machine)
    forgotten_at = uplink.get("session_forgotten_at", [])
    if forgotten_at and utc_ms() - forgotten_at[-1] < _FORGOTTEN_ADVISED_MS:
        yield catalogue.UPLINK_SESSION_FORGOTTEN.found(name, time=utc_text(forgotten_at[-1])).at(machine)
    if limit := uplink.get("pace_lifted_by"):
        yield catalogue.UPLINK_PACE_LIFTED.found(name, limit=limit)


def _refused(login: RefusedLogin, is_collector: bool) -> Found:
    user, host, why = login["user"], login["host"], login["why"]
    fix = remedy_for_client(login.get("code", NOT_ADMITTED))
    fields = {"label": describe(user).label, "host": host, "cause": why, "fix": fix}
    if is_collector:
        effect = f"its messages wait on the gateway {catalogue.NOTHING_LOST}"
        found = catalogue.LOGIN_REFUSED.found(user, effect=effect, about=destinations.COLLECTOR, **fields)
        return found.at(host, where=COLLECTOR, collector=user)
    return catalogue.LOGIN_REFUSED.found(user, effect=catalogue.NO_VALUES_ARRIVE, **fields).at(host, publisher=user)


def _operation(uplink: UplinkStatus) -> Iterator[Found]:
    """An uplink that is down has the words of the health, under codes of its own."""
    yield from faults.of_uplink_session(uplink)
    is_explained = uplink["state"] in ("paused", "stalled") or uplink.get("blocked")
    fields = faults.of_offline_uplink(uplink).fields
    if uplink["state"] == "refused":
        yield catalogue.UPLINK_REFUSED.found(uplink["name"], **fields)
    elif (uplink.get("no_progress_s") or 0) >= OFFLINE_S and not is_explained:
        yield catalogue.UPLINK_NO_PROGRESS.found(uplink["name"], **fields)


def _state(uplink: UplinkStatus, machine: str) -> Iterator[Found]:
    name, error = uplink["name"], uplink.get("error") or uplink.get("last_error") or "no reason was given"
    blocked = uplink.get("blocked")
    if blocked and uplink.get("rejecting"):
        fix = remedy_for(uplink.get("blocked_code") or failures.REJECTS_MESSAGES)
        yield catalogue.UPLINK_REJECTED.found(name, cause=blocked, fix=fix).at(machine)
    elif blocked:
        fix = f"the remote broker's log; forebay queue peek '{uplink_id(name)}' shows the message"
        yield catalogue.UPLINK_BLOCKED.found(name, cause=blocked, fix=fix).at(machine)
    elif uplink["state"] == "stalled" and (uplink.get("queue_messages") or uplink.get("inflight")):
        yield catalogue.UPLINK_BLOCKED.found(name, cause=error, fix="the remote broker's log").at(machine)
    elif uplink["state"] == "stalled":
        yield catalogue.UPLINK_HEARTBEAT.found(name, cause=error).at(machine)
    for warning in uplink.get("warnings") or ():
        yield catalogue.UPLINK_TOPIC_REJECTED.found(name, cause=warning)
    if rate := uplink.get("throttled_rate"):
        yield catalogue.UPLINK_THROTTLED.found(name, rate=rate)


def _losses(uplink: UplinkStatus, machine: str) -> Iterator[Found]:
    name = uplink["name"]
    for topic, code in (uplink.get("denied") or {}).items():
        yield catalogue.UPLINK_DENIED.found(name, topic=topic, code=code).at(machine)
    if count := uplink.get("dead_letters"):
        yield catalogue.UPLINK_DEAD_LETTERS.found(name, count=count)


def _clients(case: Case) -> Iterator[Found]:
    for name, session in case.snapshot.sessions.items():
        if session.stuck_ends >= REPEATS:
            yield case.of_collector(
                catalogue.COLLECTOR_POISONED,
                name,
                count=session.stuck_ends,
                position=session.stuck_position,
                topic=session.stuck_topic,
                quoted=shlex.quote(name),
            )
    for name, client in case.snapshot.clients.items():
        if client.rejections >= REPEATS:
            yield case.of_publisher(catalogue.PUBLISHER_STUCK, name, count=client.rejections, cause=client.rejection)
