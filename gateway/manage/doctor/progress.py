"""Report uplinks and local clients whose queues are stalled."""

import shlex
from collections.abc import Iterator
from typing import Final

from gateway.broker.services.alarms import faults
from gateway.common.base.destinations import describe, uplink_id
from gateway.common.problems import catalogue
from gateway.common.problems.findings import COLLECTOR, GATEWAY, HERE, NOTE, WARNING
from gateway.common.problems.remedies import remedy_for, remedy_for_client
from gateway.common.status import failures
from gateway.common.status.sessions import NOT_ADMITTED, RefusedLogin
from gateway.common.status.uplinks import UplinkStatus, wait_text
from gateway.common.util.safe_csv import utc_text
from gateway.common.util.times import utc_ms
from gateway.manage.doctor.finding import Finding, finding_of
from gateway.manage.doctor.snapshot_index import Case

REPEATS: Final = 3  # connections that ended the same way
OFFLINE_S: Final = 60  # without progress

_FORGOTTEN_ADVISED_MS: Final = 7 * 86_400_000


def check(case: Case) -> Iterator[Finding]:
    for uplink in case.snapshot.uplinks:
        machine = f"the broker at {uplink.get('address') or ', '.join(uplink.get('addresses', ()))}"
        yield from _operation(uplink)
        yield from _state(uplink, machine)
        yield from _losses(uplink, machine)
        yield from _catching_up(uplink, machine)
    yield from _clients(case)
    for login in case.snapshot.refused_logins:
        yield _refused(login, any(rule.name == login["user"] for rule in case.gateway.collectors))


def _catching_up(uplink: UplinkStatus, machine: str) -> Iterator[Finding]:
    name = uplink["name"]
    if waits := wait_text(uplink):
        yield Finding(
            "uplink_awaits_subscribers",
            WARNING,
            f"the broker {name} may have lost its subscribers",
            f"the queue {waits}",
            "start the programs that subscribe at that broker",
            COLLECTOR,
            machine,
        )
    forgotten_at = uplink.get("session_forgotten_at", [])
    if forgotten_at and utc_ms() - forgotten_at[-1] < _FORGOTTEN_ADVISED_MS:
        yield Finding(
            "uplink_session_forgotten",
            NOTE,
            f"the broker {name} had forgotten this gateway at {utc_text(forgotten_at[-1])}",
            "it has probably restarted without its state, and a subscriber that returns late then misses messages",
            "turn on persistence at that broker, and raise its queue limit too: the gateway then no longer waits, and "
            "the broker silently drops what a late subscriber's queue cannot hold. In mosquitto, set persistence true "
            "and max_queued_messages 0 (no limit; the default is 1000)",
            COLLECTOR,
            machine,
        )
    if limit := uplink.get("pace_lifted_by"):
        yield Finding(
            "uplink_pace_lifted",
            WARNING,
            f"the broker {name} has got part of its queue at full speed, because of {limit}",
            "it may have dropped messages for a slower subscriber",
            "check whether values are missing there, and resend their period",
            GATEWAY,
            HERE,
        )


def _refused(login: RefusedLogin, is_collector: bool) -> Finding:
    user, host, why = login["user"], login["host"], login["why"]
    fix = remedy_for_client(login.get("code", NOT_ADMITTED))
    effect = (
        f"its messages wait on the gateway {catalogue.NOTHING_LOST}" if is_collector else catalogue.NO_VALUES_ARRIVE
    )
    found = catalogue.LOGIN_REFUSED.found(
        user, label=describe(user).label, host=host, effect=effect, cause=why, fix=fix
    )
    if is_collector:
        return finding_of(found, host, where=COLLECTOR, collector=user)
    return finding_of(found, host, publisher=user)


def _operation(uplink: UplinkStatus) -> Iterator[Finding]:
    """An uplink that is down has the words of the health, under the codes with which doctor was released."""
    yield from map(finding_of, faults.of_uplink_session(uplink))
    is_explained = uplink["state"] in ("paused", "stalled") or uplink.get("blocked")
    found = faults.of_offline_uplink(uplink)
    what, why = found.headline, found.detail
    if uplink["state"] == "refused":
        yield Finding("uplink_refused", WARNING, what, why, found.step, GATEWAY, HERE, found=found)
    elif (uplink.get("no_progress_s") or 0) >= OFFLINE_S and not is_explained:
        yield Finding("uplink_no_progress", WARNING, what, why, found.step, GATEWAY, HERE, found=found)


def _state(uplink: UplinkStatus, machine: str) -> Iterator[Finding]:
    name, error = uplink["name"], uplink.get("error") or uplink.get("last_error") or "no reason was given"
    blocked = uplink.get("blocked")
    if blocked and uplink.get("rejecting"):
        fix = remedy_for(uplink.get("blocked_code") or failures.REJECTS_MESSAGES)
        yield finding_of(catalogue.UPLINK_REJECTED.found(name, cause=blocked, fix=fix), machine)
    elif blocked:
        yield Finding(
            "uplink_blocked",
            WARNING,
            f"the queue of the broker {name} does not move",
            blocked,
            f"the remote broker's log; forebay queue peek '{uplink_id(name)}' shows the message",
            COLLECTOR,
            machine,
        )
    elif uplink["state"] == "stalled" and (uplink.get("queue_messages") or uplink.get("inflight")):
        yield Finding(
            "uplink_blocked",
            WARNING,
            f"the queue of the broker {name} does not move",
            error,
            "the remote broker's log",
            COLLECTOR,
            machine,
        )
    elif uplink["state"] == "stalled":
        yield finding_of(catalogue.UPLINK_HEARTBEAT.found(name, cause=error), machine)
    for warning in uplink.get("warnings") or ():
        yield Finding(
            "uplink_topic_rejected",
            WARNING,
            f"the broker {name} does not take everything that the gateway sends",
            warning,
            f"forebay uplink test {name}",
            GATEWAY,
            HERE,
        )
    if rate := uplink.get("throttled_rate"):
        yield Finding(
            "uplink_throttled",
            WARNING,
            f"the broker {name} throttles the gateway, so messages may wait",
            f"it now sends at most {rate} messages/s",
            f"forebay uplink set {name} --set max_rate={rate}",
            GATEWAY,
            HERE,
        )


def _losses(uplink: UplinkStatus, machine: str) -> Iterator[Finding]:
    name = uplink["name"]
    for topic, code in (uplink.get("denied") or {}).items():
        yield finding_of(catalogue.UPLINK_DENIED.found(name, topic=topic, code=code), machine)
    if count := uplink.get("dead_letters"):
        yield Finding(
            "uplink_dead_letters",
            WARNING,
            f"the broker {name} has refused {count} messages",
            "they are kept on the gateway, and you can resend them once the cause is corrected",
            f"forebay uplink dead-letters {name}, then forebay uplink replay {name}",
            GATEWAY,
            HERE,
        )


def _clients(case: Case) -> Iterator[Finding]:
    for name, session in case.snapshot.sessions.items():
        if session.stuck_ends >= REPEATS:
            found = case.found(
                catalogue.COLLECTOR_POISONED,
                name,
                count=session.stuck_ends,
                position=session.stuck_position,
                topic=session.stuck_topic,
                quoted=shlex.quote(name),
            )
            yield finding_of(found, case.machine(name), collector=name)
    for name, client in case.snapshot.clients.items():
        if client.rejections >= REPEATS:
            found = catalogue.PUBLISHER_STUCK.found(name, count=client.rejections, cause=client.rejection)
            yield finding_of(found, case.machine(name), publisher=name)
