"""The checks that the alarms and doctor share. Each reads one part of the status."""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from gateway.common.auth.certificates import WARN_S, kind_of
from gateway.common.base.destinations import SESSION, UPLINK, owner_of
from gateway.common.base.wording import plural
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found, argument
from gateway.common.problems.remedies import command_for_output, command_for_uplink, remedy_for
from gateway.common.status import failures
from gateway.common.status.alarms import WebhookStatus
from gateway.common.status.history import CAUSES, DISK, INDEX, QUOTA, SETTING
from gateway.common.status.outputs import OutputStatus
from gateway.common.status.pair import PROTECTED, SPLIT, PairStatus
from gateway.common.status.process import CertificateRow, SettingsFault
from gateway.common.status.store import PacingStatus, StoreStatus
from gateway.common.status.uplinks import UplinkStatus
from gateway.common.system.commit_pacer import life_text
from gateway.common.util.units import size, span

RETAINED_SHARE: Final = 0.5  # of the commits, from which retained traffic counts as the cause
RETAINED_REMEDY: Final = 'store.retained_interval = "10s", if a crash may cost the last 10 s of retained values'
SHARE_COMMAND: Final = "forebay config set store.share_commits=true"
_BY_SOURCE: Final = {"card": catalogue.CARD_ERROR, "container": catalogue.NO_VOLUME, "memory": catalogue.LOW_MEMORY}


def of_writes(read_only: str | None, store_error: str | None) -> Iterator[Found]:
    if read_only:
        yield catalogue.READ_ONLY.found(cause=read_only)
    elif store_error:
        yield catalogue.STORE_FAILS.found(cause=store_error)


def of_reads(store: StoreStatus) -> Iterator[Found]:
    if store.get("read_errors"):
        skipped = store.get("unreadable_messages")
        yield catalogue.STORE_READ_ERRORS.found(extent=f": {skipped} messages cannot be read" if skipped else "")


def of_history(store: StoreStatus) -> Iterator[Found]:
    history = store["history"]
    wanted_s, reach_s, limit = history["wanted_s"], history["reach_s"] or 0, history["limited_by"]
    if stopped_by := history["stopped_by"]:
        if not store["error"]:  # which is a problem of its own
            yield catalogue.HISTORY_STOPPED.found(cause=CAUSES.get(stopped_by, stopped_by))
    elif wanted_s and history["cut_short"] and limit in (QUOTA, DISK, SETTING, INDEX):
        yield catalogue.HISTORY_SHORT.found(
            reach=span(1000 * reach_s), wanted=span(1000 * wanted_s), cause=CAUSES[limit]
        )


class PacingAdvice(NamedTuple):
    life: str  # a clause about the expected life of the storage, or ""
    cause: str
    fix: str


def of_pacing(store: StoreStatus) -> Iterator[Found]:
    pacing = store.get("pacing")
    if pacing and pacing.get("paced"):
        yield catalogue.COMMIT_PACING.found(**pacing_advice(pacing)._asdict())


def pacing_advice(pacing: PacingStatus) -> PacingAdvice:
    fix = "keep destinations connected, give the publisher a larger inflight window, or "
    if pacing["fixed"]:
        life, cause = "", "store.commit_interval_ms is set"
        fix += "remove store.commit_interval_ms"
    else:
        life = life_text(pacing.get("life_s"))
        cause = f"the flash wear allowance is spent; {size(pacing['earned_day_bytes'] or 0)} a day are added to it"
        fix += "use storage with more endurance and set store.endurance"
        if pacing.get("shared") is False:
            fix = f"run `{SHARE_COMMAND}`, which replaces spaced commits; or {fix}"
    if is_retained_traffic(pacing):
        return PacingAdvice(life, f"{cause}; most commits save retained messages", RETAINED_REMEDY)
    return PacingAdvice(life, cause, fix)


def is_retained_traffic(pacing: PacingStatus | None) -> bool:
    """Tell whether retained messages cause most of the commits."""
    return pacing is not None and pacing.get("retained_share", 0) >= RETAINED_SHARE


def of_settings(faults: Iterable[SettingsFault]) -> Iterator[Found]:
    for fault in faults:
        yield _BY_SOURCE.get(fault["source"], catalogue.SETTINGS_NOT_APPLIED).found(cause=fault["text"])


def of_pair(pair: PairStatus | None) -> Iterator[Found]:
    if pair and pair["state"] != PROTECTED:
        problem = catalogue.PAIR_SPLIT if pair["state"] == SPLIT else catalogue.PAIR_UNPROTECTED
        yield problem.found(cause=pair["reason"])


def of_certificates(certificates: Iterable[CertificateRow]) -> Iterator[Found]:
    for row in certificates:
        name, file, left_s = row["name"], row["file"], row["expires_in_s"]
        if "user" in row and left_s <= 0:
            yield catalogue.CLIENT_CERTIFICATE_EXPIRED.found(row["user"], ago=span(-1000 * left_s))
        elif "user" in row:
            yield catalogue.CLIENT_CERTIFICATE_EXPIRING.found(row["user"], left=span(1000 * left_s))
        elif kind_of(name) == "token":
            if left_s <= 0:
                yield catalogue.TOKEN_EXPIRY.found(name, expiry=f"expired {span(-1000 * left_s)} ago")
            elif left_s < row["warn_s"]:
                yield catalogue.TOKEN_EXPIRY.found(name, expiry=f"expires in {span(1000 * left_s)}")
        elif cause := row.get("problem"):
            problem = catalogue.TRUST_FILE_PARTLY_USABLE if row["admits"] else catalogue.TRUST_FILE_UNUSABLE
            yield problem.found(name, file=file, cause=cause)
        elif left_s <= 0:
            yield catalogue.CERTIFICATE_EXPIRED.found(name, kind=kind_of(name), file=file, ago=span(-1000 * left_s))
        elif left_s < row.get("warn_s", WARN_S):
            renewal = "renewed" if row["renews"] else "not renewed"
            yield catalogue.CERTIFICATE_EXPIRING.found(
                name, kind=kind_of(name), file=file, left=span(1000 * left_s), renewal=renewal
            )


def of_uplink_session(uplink: UplinkStatus) -> Iterator[Found]:
    if uplink["state"] == "orphaned":
        yield catalogue.UPLINK_ORPHANED.found(uplink["name"], cause=uplink["error"] or "")
    elif takeovers := uplink.get("takeovers"):
        yield catalogue.UPLINK_TAKEN_OVER.found(uplink["name"], client_id=uplink["remote_client_id"], cause=takeovers)


def of_offline_uplink(uplink: UplinkStatus) -> Found:
    cause = uplink.get("error") or uplink.get("last_error") or "it makes no progress"
    state = {"refused": "not connected", "stalled": "stalled"}.get(uplink["state"], "offline")
    fix = remedy_for(uplink.get("error_code"))
    if uplink["state"] == "paused":  # a pause during an outage does not end the alarm
        fix = f"{fix}; then resume this destination if you have paused it"
    command = command_for_uplink(uplink.get("error_code"), uplink["name"])
    return catalogue.UPLINK_OFFLINE.found(uplink["name"], state=state, cause=cause, fix=fix, command=command)


def of_failing_output(output: OutputStatus) -> Found:
    reason = output["error"] or "it is starting"
    name, cause = output["name"], output.get("error_code", failures.UNKNOWN)
    return catalogue.OUTPUT_FAILING.found(
        name, reason=reason, error_code=cause, fix=remedy_for(cause), command=command_for_output(cause, name)
    )


def of_webhook(webhook: WebhookStatus | None) -> Iterator[Found]:
    if webhook and webhook["error"]:
        yield catalogue.WEBHOOK_FAILS.found(pending=webhook["pending"], cause=webhook["error"])


def of_channels(channels: dict[str, WebhookStatus]) -> Iterator[Found]:
    for name, channel in channels.items():
        if channel["error"]:
            yield catalogue.NOTIFICATION_FAILS.found(name, cause=channel["error"])


def of_dead_letters(queue: str, count: int) -> Found:
    amount = f"{count:,} {plural(count, 'message')}"
    destination = owner_of(queue)
    name = destination.name if destination.kind in (SESSION, UPLINK) else queue  # what the queue commands accept
    return catalogue.DEAD_LETTERS.found(queue, label=destination.label, amount=amount, count=count, arg=argument(name))
