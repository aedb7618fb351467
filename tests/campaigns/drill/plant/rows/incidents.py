"""A seed with faults: somebody is told of each wrong row in time, and the printed steps lead back to ``ok``."""

import random
import re
from collections import Counter
from pathlib import Path
from typing import Any, Final, final

from gateway.common.problems.catalogue import PROBLEMS
from gateway.common.problems.problem import filled, parameters
from tests.campaigns.drill.plant.clock import MINUTE_MS
from tests.campaigns.drill.plant.rows import faults
from tests.campaigns.drill.plant.rows.faults import ANY_SOURCE, Effect, Fault
from tests.campaigns.drill.plant.rows.oracle import DOUBLED, WrongRow, require_none, wrong_rows
from tests.campaigns.drill.plant.rows.plant import Plant

FAULTS_PER_SEED: Final = 3
FULL_EVERY: Final = 4  # one seed in so many has a store that is full of history
NOTICE_MINUTES: Final = 20
REPAIR_ROUNDS: Final = 12
# These give something up, or need more than the step can print.
NOT_TYPED: Final = (
    "forebay resend DESTINATION",
    "forebay source remove",
    "forebay source retire",
    "forebay input remove",
    "forebay input set",
    "forebay queue drop",
    "forebay sessions",
)


@final
class Incidents:
    """``run`` raises AssertionError at the first failure. Consecutive seeds begin with each fault in turn."""

    def __init__(self, seed: int, folder: Path, is_real: bool = False) -> None:
        chance = random.Random(f"incidents {seed} {is_real}")
        self.plant = Plant(folder, chance, is_real)
        self.story, self.seen = self.plant.story, self.plant.seen
        choices = faults.WITH_REAL_PROGRAMS if is_real else faults.FAULTS
        first = choices[seed % len(choices)]
        others = [fault for fault in choices if fault not in (first, faults.store_overflows)]
        self.faults = [first, *chance.sample(others, 1 if is_real else FAULTS_PER_SEED - 1)]
        self._is_full = seed % FULL_EVERY == 0 or first is faults.store_overflows
        self._spoiled: set[WrongRow] = set()  # for good, by earlier faults

    def run(self) -> None:
        with self.plant as plant:
            plant.open(silence="10m", is_full=self._is_full)
            for _ in range(2):
                plant.run(MINUTE_MS)
            for fault in self.faults:
                for _ in range(plant.chance.randint(1, 3)):  # the survey is then at any point of its period
                    plant.run(2 * MINUTE_MS)
                require_none(self._wrong_rows(), "without a fault")
                self._suffer(fault)
            self.seen["values"] = len(plant.facts.values)

    def write_evidence(self, folder: Path) -> None:
        (folder / "journal").write_text("\n".join(self.plant.network.journal))

    def _wrong_rows(self) -> list[WrongRow]:
        polls = self.plant.plc.polls
        self.plant.pass_moments()
        if self.plant.plc.polls != polls:  # a poll fell due meanwhile, and its value needs the same time
            self.plant.pass_moments()
        return [row for row in wrong_rows(self.plant) if row not in self._spoiled]

    def _suffer(self, fault: Fault) -> None:
        plant = self.plant
        began, notices_before = plant.clock.true_ms(), len(plant.webhook.notices)
        plant.say(f"fault: {fault.__name__}")
        stages = fault(plant)
        effect = next(stages)
        self._require_notice(effect, notices_before)
        next(stages, None)
        plant.settle()
        ended = plant.clock.true_ms()
        self._follow_steps()
        if effect.needs_resend:
            plant.type(f"forebay resend {plant.telegraf.name} --since {began - MINUTE_MS}")
        plant.run(MINUTE_MS)
        self._spoiled |= {
            row
            for row in self._wrong_rows()
            if row.fault != DOUBLED
            and effect.spoils in (ANY_SOURCE, row.value.source)
            and began <= row.value.first.true_ms <= ended
        }
        require_none(self._wrong_rows(), f"after {fault.__name__} and its repair")

    def _require_notice(self, effect: Effect, notices_before: int) -> None:
        """Nobody asks for the health before the notice has come, since that would hasten it."""
        plant = self.plant
        told: list[dict[str, Any]] = []
        for _ in range(NOTICE_MINUTES + 1):
            plant.run(MINUTE_MS)
            effect.each_minute()
            raised = [notice for notice in plant.webhook.notices[notices_before:] if notice["state"] == "alarm"]
            if told := [notice for notice in raised if notice["alarm"] in effect.alarms and notice["level"] != "ok"]:
                break
        if not (wrong := self._wrong_rows()):
            return plant.say("fault without a wrong row")
        self.seen.update(f"{row.fault} rows" for row in wrong)
        if not told:
            require_none(wrong, f"and there is no notice of {effect.alarms}")
        delay_ms = told[0]["time"] - min(row.value.first.true_ms for row in wrong)
        assert delay_ms <= NOTICE_MINUTES * MINUTE_MS, f"the notice comes after {delay_ms} ms: {told[0]}"
        assert plant.health()["verdict"] != "ok", f"the health is ok, although {wrong[0]}"
        plant.say(f"notice: {told[0]['alarm']}", f"after {delay_ms // 1000} s")

    def _follow_steps(self) -> None:
        """For each problem that outlasts its cause, type one command of its step after the other."""
        plant, attempts = self.plant, Counter()
        for _ in range(REPAIR_ROUNDS):
            for _ in range(2):  # the cause ends, and then the quiet time
                plant.run(2 * MINUTE_MS)
            health = plant.health()
            if health["verdict"] == "ok" and not plant.ask("alarms")["active"]:
                return
            plant.say("health", [reason["text"] for reason in health["reasons"]])
            for reason in health["reasons"]:
                key = reason["problem"], reason["subject"]
                if commands := step_commands(reason):
                    plant.type(commands[attempts[key] % len(commands)], codes=(0, 1))
                    attempts[key] += 1
        raise AssertionError(f"the steps do not lead back to ok: {health} {plant.ask('alarms')}")


def step_commands(reason: dict[str, Any]) -> list[str]:
    if re.fullmatch(r"[\w.]+ = \S+", reason["next_step"]):  # a setting
        return [f"forebay config set {reason['next_step'].replace(' ', '')}"]
    values = parameters(reason["subject"], reason["fields"])
    commands = [filled(command, values) for command in re.findall("`(.*?)`", PROBLEMS[reason["problem"]].step)]
    assert all(command in reason["next_step"] for command in commands), reason
    return [command for command in commands if not command.startswith(NOT_TYPED)]
