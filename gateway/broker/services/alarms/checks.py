"""Find the problems that the gateway's status shows. These checks run on the event loop every few seconds."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from itertools import chain
from typing import Final, NamedTuple

from gateway.broker.services.alarms import faults, flash_life, overload
from gateway.broker.services.alarms.collectors import CollectorSession
from gateway.common.auth.certificates import WARN_S
from gateway.common.base.destinations import SPARKPLUG_HOST, UPLINK, dead_queue_of, describe, output_name, uplink_id
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found, Key
from gateway.common.problems.remedies import command_for_output, remedy_for
from gateway.common.settings.groups.alarms import AlarmSettings
from gateway.common.status import failures, line_gateways
from gateway.common.status.broker import Status
from gateway.common.status.inputs import BLOCKED, CONNECTED, INPUT_DOWN, InputStatus, failed_tags_text, shortfall_of
from gateway.common.status.outputs import FAILING, PAUSED, STARTING, OutputStatus
from gateway.common.status.pair import SPLIT, PairStatus
from gateway.common.status.report import PROOF_UNVERIFIED
from gateway.common.status.uplinks import UPLINK_UP, UplinkStatus
from gateway.common.util.units import ahead_or_behind, size, span

STALLED_S: Final = 60  # without progress of a Sparkplug replay
RECONNECT_S: Final = 60  # that a line gets after this gateway has started
RECOVERY_SHARE: Final = 0.85  # of the threshold, so that a level near it does not flap

type Active = Mapping[Key, Found]


class Observed(NamedTuple):
    status: Status
    collectors: Mapping[str, Sequence[CollectorSession]]  # the sessions of each declared one
    dropped: tuple[int, int] | None = None  # the arrival times, in UTC ms, of the messages dropped since the last check
    backlogs: Collection[str] = ()  # the declared collectors for which messages wait
    found: Sequence[Found] = ()  # by the checks that keep their own state
    accepted_life_years: int = 0  # of the storage
    is_paused: Callable[[Found], bool] = lambda found: False  # a pause of its machine silences the problem
    is_expected: Callable[[Found], bool] = lambda found: False  # its machine or line is known to be still watched


def find(seen: Observed, settings: AlarmSettings, active: Active) -> Iterator[Found]:
    status, after_ms = seen.status, 1000 * settings.alarms_offline_after
    yield from _buffers(seen, settings.alarms_buffer_percent, active)
    yield from faults.of_writes(status["read_only"], status["store"]["error"])
    yield from faults.of_reads(status["store"])
    yield from faults.of_history(status["store"])
    yield from faults.of_pacing(status["store"])
    short_life = active.get(Key(catalogue.FLASH_LIFE_SHORT.alarm, ""))
    yield from flash_life.of_lasting_load(status["store"], status.get("wear"), short_life, seen.accepted_life_years)
    if "wear" in status:
        is_ending = Key(catalogue.FLASH_ENDING.alarm, "") in active
        yield from flash_life.of_age(status["wear"]["life_left"], status["wear"]["years_left"], is_ending)
    yield from faults.of_settings(status.get("settings_faults", ()))
    yield from faults.of_certificates(status["certificates"])
    yield from _pair(status.get("pair"), active)
    yield from _offline_receivers(seen)
    for uplink in status["uplinks"]:
        yield from faults.of_uplink_session(uplink)
        yield from _offline_uplink(uplink, after_ms, active)
    yield from _dead_letters(status)
    yield from _sparkplug(status)
    yield from overload.find(status)
    for row in status["inputs"]:
        yield from _input(row, after_ms, active)
    for output in status["outputs"]:
        yield from _output(output, after_ms, active)
    for line in status.get("lines", ()):
        yield from _silent_line(line, status["uptime_s"], after_ms, active)
    if pending := status.get("restart_pending"):
        yield catalogue.RESTART_PENDING.found(settings=", ".join(pending))
    if cause := status.get("syslog_error"):
        yield catalogue.SYSLOG_FAILS.found(cause=cause).harmless_if(True)  # its queue covers a short outage


def _threshold(level: float, key: Key, active: Active) -> float:
    return level * RECOVERY_SHARE if key in active else level


def _buffers(seen: Observed, percent: float, active: Active) -> Iterator[Found]:
    store = seen.status["store"]
    used = store["max_bytes"] if store["full"] or store["evicting"] else store["used_bytes"] - store["kept_bytes"]
    levels = [(catalogue.STORE_BUFFER_FILLING, "the store", used, store["max_bytes"])]
    levels += [
        (catalogue.UPLINK_BUFFER_FILLING, uplink_id(uplink["name"]), uplink["queue_bytes"], limit)
        for uplink in seen.status["uplinks"]
        if (limit := uplink.get("max_bytes"))
    ]
    limited = {row["client_id"]: row for row in chain(*seen.collectors.values()) if row.get("max_bytes")}
    for client_id, row in limited.items():
        levels.append((catalogue.COLLECTOR_BUFFER_FILLING, client_id, row["queue_bytes"], row["max_bytes"]))
    for problem, subject, used, limit in levels:
        if limit and 100 * used >= _threshold(percent, Key(problem.alarm, subject), active) * limit:
            filled = min(100 * used // limit, 100)
            queue = describe(subject)
            label = "the gateway" if problem is catalogue.STORE_BUFFER_FILLING else queue.label
            yield problem.found(subject, label=label, name=queue.name, percent=filled, limit=size(limit))


def _pair(pair: PairStatus | None, active: Active) -> Iterator[Found]:
    """Only protection ends the alarm of an unprotected pair; a split does not."""
    yield from faults.of_pair(pair)
    if pair and pair["state"] == SPLIT and Key(catalogue.PAIR_UNPROTECTED.alarm, "") in active:
        yield catalogue.PAIR_UNPROTECTED.found(cause="it is split")


def _offline_receivers(seen: Observed) -> Iterator[Found]:
    """Find the offline collectors and Sparkplug hosts. An uplink that is down explains the host behind it."""
    for name, sessions in seen.collectors.items():
        if not output_name(name) and not any(session["connected"] for session in sessions):
            yield catalogue.COLLECTOR_OFFLINE.found(name).harmless_if(name not in seen.backlogs)
    down = {row["name"] for row in seen.status["uplinks"] if row["state"] not in UPLINK_UP}
    for row in seen.status["replays"]:
        if topic := row.get("renamed_topic"):
            host = row["primary_host"] or ""
            yield catalogue.SPARKPLUG_TOPIC_RENAMED.found(row["uplink"] or "", host=host, topic=topic)
        elif row["state"] in ("disconnected", "waiting_for_host") and row["uplink"] not in down:
            if row["primary_host"] and (cause := row.get("ignored_state")):
                found = catalogue.HOST_STATE_IGNORED.found(row["primary_host"], cause=cause)
            elif row["primary_host"]:
                found = catalogue.COLLECTOR_OFFLINE.found(row["primary_host"], about=SPARKPLUG_HOST)
            else:
                found = catalogue.UPLINK_OFFLINE.found(
                    row["uplink"] or "",
                    state="offline",
                    cause="its Sparkplug nodes are offline",
                    fix=remedy_for(failures.UNKNOWN),
                    command="",
                )
            yield found.harmless_if(not row["backlog"])


def _offline_uplink(row: UplinkStatus, after_ms: int, active: Active) -> Iterator[Found]:
    """Only progress ends the offline alarm; a pause or a restart does not."""
    if row["state"] == "orphaned":
        return
    name, stuck_ms = row["name"], 1000 * (row["no_progress_s"] or 0)
    if Key(catalogue.UPLINK_OFFLINE.alarm, name) in active and not row["has_progressed"]:
        stuck_ms = max(stuck_ms, after_ms)
    is_overdue = 0 < after_ms <= stuck_ms
    if row["state"] == "paused" and not is_overdue:
        yield catalogue.UPLINK_PAUSED.found(name)
    elif is_overdue or row["state"] not in UPLINK_UP:
        yield faults.of_offline_uplink(row).lasting(stuck_ms)


def _silent_line(row: line_gateways.LineRow, uptime_s: int, after_ms: int, active: Active) -> Iterator[Found]:
    """Only a connection ends a line's alarm; a restart does not."""
    if row["state"] != line_gateways.CONNECTED:
        found = catalogue.LINE_SILENT.found(row["name"], state=row["state"])
        silent_ms = max(1000 * row["silent_s"], after_ms if found.key in active else 0)
        may_be_connecting = row["silent_s"] >= uptime_s - 1 and uptime_s < RECONNECT_S
        yield found.lasting(silent_ms).harmless_if(row["state"] == line_gateways.AWAITED or may_be_connecting)


def _dead_letters(status: Status) -> Iterator[Found]:
    counts = {uplink_id(row["name"]): row.get("dead_letters") for row in status["uplinks"]}
    for row in (*status["replays"], status.get("decoded"), status.get("mapping")):
        if row is not None and row.get("dead_letters"):
            counts[row["session"]] = row["dead_letters"]
    for session, count in counts.items():
        if count:
            yield faults.of_dead_letters(dead_queue_of(session), count)


def _sparkplug(status: Status) -> Iterator[Found]:
    for row in status["replays"]:
        is_explained = row.get("error") and not row["uplink"]  # by REPLAY_ERROR
        if row.get("stalled_s", 0) >= STALLED_S and not is_explained:
            cause = row.get("error") or ""
            about = SPARKPLUG_HOST if row["primary_host"] else UPLINK
            yield catalogue.REPLAY_STALLED.found(row["primary_host"] or row["uplink"] or "", cause=cause, about=about)
    yield from map(catalogue.NODE_WITHOUT_BIRTH.found, status.get("nodes_without_birth", ()))
    if "sparkplug_qos" in status:
        yield from map(catalogue.NODE_QOS_LOWERED.found, status["sparkplug_qos"]["lowered"])


def _output(row: OutputStatus, after_ms: int, active: Active) -> Iterator[Found]:
    """Only a connection ends an output's alarm; a restart does not."""
    if row["state"] in (FAILING, STARTING):
        found = faults.of_failing_output(row)
        down_ms = max(1000 * row["down_s"], after_ms if found.key in active else 0)
        yield found.lasting(down_ms).harmless_if(row["state"] == STARTING)
    elif row["state"] == PAUSED:
        yield catalogue.OUTPUT_PAUSED.found(row["name"])
    if row.get("has_twin"):
        yield catalogue.OUTPUT_TWIN.found(row["name"], command=command_for_output(failures.NAME_TAKEN, row["name"]))
    if (assurance := row.get("assurance")) and assurance["warning"]:
        yield catalogue.OUTPUT_UPKEEP.found(row["name"], reason=assurance["warning"]).harmless_if(True)
    if assurance and assurance.get("proof") == PROOF_UNVERIFIED and row.get("auto_resend"):
        yield catalogue.OUTPUT_UNVERIFIED.found(row["name"], reason=assurance["proof_note"]).harmless_if(True)
    if resent := row.get("repaired"):
        yield catalogue.OUTPUT_REPAIRED.found(row["name"], resent=resent)


def _input_shortfall(row: InputStatus, active: Active) -> Iterator[Found]:
    """The alarm outlasts a restart or an outage, until the input has been judged again."""
    key = Key(catalogue.INPUT_SHORTFALL.alarm, row["name"])
    is_judged = row["state"] == CONNECTED and "delivery" in row and row["delivery"]["is_judged"]
    if overload.is_short_of_processor(row):
        return
    if shortfall := shortfall_of(row):
        yield catalogue.INPUT_SHORTFALL.found(
            row["name"], percent=shortfall["percent"], cause=shortfall["text"], remedy=shortfall["remedy"]
        )
    elif key in active and not is_judged:
        yield active[key]


def _input(row: InputStatus, after_ms: int, active: Active) -> Iterator[Found]:
    """Only a connection ends an input's alarms; a restart does not."""
    name = row["name"]
    tags, clock = Key(catalogue.INPUT_TAGS_FAILING.alarm, name), Key(catalogue.INPUT_CLOCK.alarm, name)
    certificate = Key(catalogue.INPUT_CERTIFICATE_EXPIRING.alarm, name)
    yield from _input_shortfall(row, active)
    if row["state"] != CONNECTED:
        is_own_fault = row["state"] == BLOCKED or row.get("error_code") == failures.OWN_PROCESS
        problem = catalogue.INPUT_HALTED if is_own_fault else catalogue.INPUT_OFFLINE
        offline = problem.found(name, state=row["state"], cause=row["error"] or "")
        down_ms = max(1000 * row["down_s"], after_ms if offline.key in active else 0)
        yield offline.lasting(down_ms).harmless_if(row["state"] not in INPUT_DOWN)
        yield from (active[key] for key in (tags, clock, certificate) if key in active)
        return
    if row["failed_tags"]:
        yield catalogue.INPUT_TAGS_FAILING.found(name, tags=failed_tags_text(row))
    left_s = row.get("certificate_expires_in_s") or 0
    if 0 < left_s < WARN_S:  # the gateway itself trusts the fingerprint, whatever the date
        yield catalogue.INPUT_CERTIFICATE_EXPIRING.found(name, left=span(1000 * left_s))
    if row.get("is_clock_disputed"):
        yield catalogue.INPUT_CLOCK.found(name, difference=ahead_or_behind(1000 * row["clock_ahead_s"]))
