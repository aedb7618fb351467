"""An owner who looks at the gateway only after a notice, and then does what that says."""

import json
import re
from typing import Any, Final, final

from gateway.common.problems.catalogue import PROBLEMS
from tests.campaigns.drill.plant.clock import MINUTE_MS
from tests.campaigns.drill.plant.oracle import Gap, matches
from tests.campaigns.drill.plant.rows.incidents import step_commands
from tests.campaigns.drill.plant.rows.models import OF_OUTPUT, OF_TELEGRAF
from tests.campaigns.drill.plant.rows.oracle import MISSING, WrongRow
from tests.campaigns.drill.plant.year.works import CERTIFICATE_DAYS, COLLECTOR, OUTPUT, TOPICS, Works

ROUNDS_MAX: Final = 10
OUTPUT_SESSION: Final = f"output:{OUTPUT}"
BEYOND_REPAIR: Final = ("gateway_down", "crash", "seq_gap")  # of any other gap in a year, the history has the values
OUTAGES: Final = ("collector_offline", "output_failing")
ENDS_BY_ITSELF: Final = ("collector_replaced", "gateway_was_down", "login_refused")

Reason = dict[str, Any]


@final
class Owner:
    def __init__(self, works: Works) -> None:
        self._works = works
        self._alarms: set[tuple[str, str]] = set()  # that have not recovered, with their subjects
        self._resent: set[str] = set()  # the commands of this visit
        self._accepted: list[Gap] = []
        self._deleted: list[tuple[int, int]] = []  # periods of rows

    def has_accepted(self, row: WrongRow) -> bool:
        """Tell whether a missing row lies in a gap that a notice has led to."""
        if row.fault != MISSING:
            return False
        value = row.value
        # The history lacks the minute before a power failure. Its rows can go with misdated ones, or in a restore.
        was_deleted = any(first <= value.first.ms <= last for first, last in self._deleted)
        may_be_lost = not value.taken or was_deleted or self._is_in_gap(row, ("table_lost",))
        return may_be_lost and self._is_in_gap(row, BEYOND_REPAIR)

    def _is_in_gap(self, row: WrongRow, causes: tuple[str, ...]) -> bool:
        value = row.value
        return any(
            gap["cause"] in causes
            and gap["from"] <= value.first.ms <= gap["to"]
            and (gap["source"] == value.source or matches(gap["source"], value.topic))
            and (gap["destination"] is None or _measurement_of(gap["destination"]) == row.measurement)
            for gap in self._accepted
        )

    def attend(self) -> None:
        """Follow the notices until all their alarms have recovered."""
        works = self._works
        self._resent.clear()
        for _ in range(ROUNDS_MAX):
            if not self.has_work():
                return
            reasons = works.board.health()["reasons"]
            told = [one for one in reasons if (PROBLEMS[one["problem"]].alarm, one["subject"]) in self._alarms]
            urgent = [one for one in told if one["code"] in OUTAGES]  # the other steps need the destinations
            for reason in urgent or told:
                self._follow(reason)
            works.run(6 * MINUTE_MS)
        raise AssertionError(f"the steps do not end the alarms {self._alarms}: {reasons}")

    def has_work(self) -> bool:
        """Read the new notices."""
        for notice in self._works.notices:
            key = notice["alarm"], notice["subject"]
            if notice["state"] == "alarm":
                self._works.say(f"notice: {notice['alarm']}", notice["text"])
                if notice["alarm"] == "gateway_was_down":
                    self._read_downtimes()
                if notice["level"] != "ok" and notice["alarm"] not in ENDS_BY_ITSELF:
                    self._alarms.add(key)
            else:
                self._alarms.discard(key)
        self._works.notices.clear()
        return bool(self._alarms)

    def _read_downtimes(self) -> None:
        for interruption in self._report()["interruptions"]:
            if interruption["cause"] == "gateway_down":
                self._accepted.append(interruption | {"destination": None})

    def _report(self) -> dict[str, Any]:
        return json.loads(self._works.type("report --json", None).out)

    def _follow(self, reason: Reason) -> None:
        works = self._works
        match reason["code"]:
            case "gap" | "clock_was_wrong":
                self._close_gaps(reason)
            case "source_silent":
                self._check_machine(reason)
            case "source_uncollected":
                self._collect(reason)
            case "topic_uncollected" if reason["fields"]["topic"].startswith(f"{works.robot.hall}/robot/"):
                self._collect(reason)  # its former topic pauses at each weekend, so it is not yet known to have stopped
            case "certificate_expiry":
                renew = _printed(reason, r"forebay cert renew \w+")
                works.type(f"{renew} --days {CERTIFICATE_DAYS}")
                works.machines[renew.split()[-1]].install_certificate(works.authority)
            case "collector_offline":
                works.telegraf.set_running(True)
            case "output_failing":
                with works.board.machine.paused():
                    works.database.set_running(True)
            case _:
                raise AssertionError(f"nothing in the plant explains this notice: {reason}")

    def _check_machine(self, reason: Reason) -> None:
        if (machine := self._works.machines.get(reason["subject"])) is None:
            self._works.type(_printed(reason, r"(?<=if it is gone: )forebay source retire \w+") + " --yes")
        else:
            self._works.type(f"source set {machine.name} {machine.declaration}")

    def _collect(self, reason: Reason) -> None:
        """The output gives up the former hall at once, and Telegraf after the next move."""
        works = self._works
        hall = reason["fields"]["topic"].partition("/")[0]
        if hall != works.machines[reason["subject"]].hall:  # only its declaration is still there
            self._check_machine(reason)
            return
        works.telegraf.topics = list(dict.fromkeys([*TOPICS, works.telegraf.topics[-1], f"{hall}/#"]))
        works.type(f"output set {OUTPUT} --topic " + " --topic ".join([*TOPICS, f"{hall}/#"]))
        works.type(f"collector set {COLLECTOR} --topic " + " --topic ".join(works.telegraf.topics))
        works.telegraf.close()
        works.run()
        if start := re.search(r"(?<=resend from )[^;]+", reason["next_step"]):
            for destination in (OUTPUT, COLLECTOR):
                works.type(f"resend --since {start[0]} {destination}", None)

    def _untried_resend(self, reason: Reason) -> str:
        resends = (command for command in step_commands(reason) if command.startswith("forebay resend"))
        return next((command for command in resends if command not in self._resent), "")

    def _close_gaps(self, reason: Reason) -> None:
        """Try the resend first, and accept what remains."""
        works = self._works
        gaps = [gap for gap in self._report()["gaps"] if gap["open"]]
        if resend := self._untried_resend(reason):
            if reason["code"] == "clock_was_wrong":
                for gap in gaps:
                    if gap["cause"] == "misdated" and gap["destination"] == reason["subject"]:
                        self._delete_misdated(gap)
            self._resent.add(resend)
            works.type(resend, None)
        elif gaps:
            closed = json.loads(works.type(f"{step_commands(reason)[-1]} --json").out)["gaps"]
            self._accepted += closed
            for gap in closed:
                works.say(f"accepted gap: {gap['cause']}", gap)

    def _delete_misdated(self, gap: Gap) -> None:
        shift_ms = gap["clock_error_ms"] - gap.get("restored_after_ms", 0)
        period = gap["from"] + shift_ms, gap["to"] + shift_ms
        self._deleted.append(period)
        if gap["destination"] == OUTPUT_SESSION:
            self._works.database.delete(*period)
        else:
            self._works.historian.delete(OF_TELEGRAF, *period)


def _printed(reason: Reason, pattern: str) -> str:
    found = re.search(pattern, reason["next_step"])
    assert found, f"the step does not say what to do: {reason}"
    return found[0]


def _measurement_of(destination: str) -> str:
    return {OUTPUT_SESSION: OF_OUTPUT, COLLECTOR: OF_TELEGRAF}.get(destination, "")
