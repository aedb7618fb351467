"""Keep the plans of each topic, and limit their memory and the time that is spent on learning.

A topic pays for each attempt to learn with credit, which its messages earn. So a device whose shape always changes is
tried once in LEARNING_PRICE messages. Only one plan is learned at a time, in one step for each message without a plan.
"""

from typing import Final, final

from gateway.common.base.hints import unpack_hints, without_times
from gateway.common.base.value_options import Options, with_hints
from gateway.values.hinted import clock_steps_of, follows_clock
from gateway.values.model import SteppedReading
from gateway.values.plans.learning import Learner, may_have_plan
from gateway.values.plans.plan import PayloadPlan
from gateway.values.reader import Reading

BYTES_MAX: Final = 16_777_216  # of RAM, estimated. Beyond it, further topics go to the general reader.
SWEEP_MESSAGES: Final = 500_000  # a topic is forgotten if it has none among so many
PLANS_MAX: Final = 4  # of one topic

# Credit. A message without a plan earns 1. An attempt to learn takes about as long as reading 25 messages.
LEARNING_PRICE: Final = 1024
FIRST_MISSES: Final = 16  # before a new topic's first attempt
_MATCH_EARNS: Final = 16
_CREDIT_MAX: Final = PLANS_MAX * LEARNING_PRICE
PATIENCE: Final = 64  # messages without a plan, after which a plan that has matched none is no longer tried

_TOPIC_BYTES: Final = 300
_HOLE_BYTES: Final = 100
_SLOT_BYTES: Final = 600  # with the frames of both layouts


@final
class _Kept:
    def __init__(self, plan: PayloadPlan) -> None:
        self.plan = plan
        self.patience: int = PATIENCE
        fixed_bytes = sum([len(hole.before) + _HOLE_BYTES for hole in plan.holes]) + len(plan.end)
        self.size: int = fixed_bytes + sum([_SLOT_BYTES + 4 * slot.text_size() for slot in plan.slots])


@final
class _Topic:
    def __init__(self) -> None:
        self.plans: list[_Kept] = []  # the newest first
        self.credit: int = LEARNING_PRICE - FIRST_MISSES
        self.is_active: bool = True  # it has had a message since the last sweep


@final
class Plans:
    def __init__(self, bytes_max: int = BYTES_MAX, sweep_messages: int = SWEEP_MESSAGES) -> None:
        self.size: int = 0
        self.learning_steps: int = 0  # so far
        self._bytes_max = bytes_max
        self._sweep_messages = sweep_messages
        self._topics: dict[str, _Topic] = {}
        self._learner: Learner | None = None
        self._until_sweep: int = sweep_messages

    def reading(self, topic: str, payload: bytes, arrived: int, synchronised: bool, options: Options) -> SteppedReading:
        """Begin to read a plain message, by a plan if one matches. Such a result has no ``shape`` and no doubts."""
        known = self._topic(topic) if may_have_plan(payload, arrived, options) else None
        if known is not None:
            late = unpack_hints(options.hints).late  # these differ between messages, so they are no part of a plan
            steps = clock_steps_of(options)
            planned = with_hints(options, without_times(options.hints)) if late is not None or steps else options
            for kept in known.plans:
                match = kept.plan.match(payload, arrived, synchronised, planned)
                if match is not None and (late is None or not follows_clock(options) or match.redate(late)):
                    match.correct(steps)
                    kept.patience = min(kept.patience + _MATCH_EARNS, PATIENCE)
                    known.credit = min(known.credit + _MATCH_EARNS, _CREDIT_MAX)
                    return match
            self._note_miss(known)
            if self._learner is None and known.credit >= LEARNING_PRICE and self.size < self._bytes_max:
                known.credit -= LEARNING_PRICE
                self._learner = Learner(topic, payload, arrived, synchronised, planned)
            self._learn()
        return Reading(topic, payload, arrived, synchronised, options)

    def _topic(self, name: str) -> _Topic | None:
        self._until_sweep -= 1
        if self._until_sweep == 0:
            self._sweep()
        known = self._topics.get(name)
        if known is not None:
            known.is_active = True
        elif self.size + _TOPIC_BYTES + len(name) <= self._bytes_max:
            known = self._topics[name] = _Topic()
            self.size += _TOPIC_BYTES + len(name)
        return known

    def _note_miss(self, known: _Topic) -> None:
        known.credit = min(known.credit + 1, _CREDIT_MAX)
        for kept in list(known.plans):
            kept.patience -= 1
            if kept.patience == 0:
                self._drop(known, kept)

    def _learn(self) -> None:
        learner = self._learner
        if learner is None:
            return
        self.learning_steps += 1
        self._learner = None  # so that a defect in it does not recur with every message
        if not learner.advance():
            self._learner = learner
            return
        plan = learner.plan
        known = None if plan is None else self._topics.get(plan.topic)
        if plan is None or known is None:
            return
        kept = _Kept(plan)
        if len(known.plans) == PLANS_MAX:
            self._drop(known, known.plans[-1])
        if self.size + kept.size <= self._bytes_max:
            known.plans.insert(0, kept)
            self.size += kept.size

    def _drop(self, known: _Topic, kept: _Kept) -> None:
        known.plans.remove(kept)
        self.size -= kept.size

    def _sweep(self) -> None:
        self._until_sweep = self._sweep_messages
        for name, known in list(self._topics.items()):
            if not known.is_active:
                self.size -= _TOPIC_BYTES + len(name) + sum([kept.size for kept in known.plans])
                del self._topics[name]
            known.is_active = False
