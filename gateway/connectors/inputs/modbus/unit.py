"""Poll one unit in as few requests as it accepts.

Neighbouring tags form a block, which is one request. A device may refuse a block for its length or for one address in
it, and may do so with an exception, with silence, or by closing the connection. Such a block is halved, also for later
polls. Silence can also mean that the unit is off, so a request for a single tag decides first.
"""

from collections.abc import Collection, Iterable, Mapping, Set
from itertools import pairwise
from typing import Final, NamedTuple, final

from gateway.common.settings.groups.input import InputRow
from gateway.common.settings.plc.modbus_tags import BITS, RegisterSpan
from gateway.common.system.clock import boottime_ms
from gateway.common.util.times import utc_ms
from gateway.connectors.inputs.delivery import Traffic
from gateway.connectors.inputs.modbus.answers import RefusedError, UnansweredError
from gateway.connectors.inputs.modbus.link import Link
from gateway.connectors.inputs.unfit import NO_ANSWER

HOLE_MAX: Final = 8  # unused entries that a request may include
BITS_MAX: Final = 2000  # in one request
REST_TIMEOUTS: Final = 6  # what does not answer is left out for so many timeouts, since waiting delays all other tags
QUICK_PROBE_S: Final = 0.3  # the timeout for a unit that is down while others work
FULL_PROBE_EVERY: Final = 4  # each so many probes of such a unit get the whole timeout, in case it is merely slow
MERGE_AGAIN_MS: Final = 600_000  # after a block was halved for a refusal that may pass
_LIMIT_MIN: Final = 24  # a shorter request that fails has a bad address, rather than too many registers

type Block = list[RegisterSpan]


class Reading(NamedTuple):
    entries: list[int]  # registers or bits; none after an error
    time: int  # UTC ms
    error: str = ""
    request: int = 0  # the number of the request that has brought it


def whole(block: Block) -> RegisterSpan:
    first = block[0]
    return first._replace(length=max(span.end for span in block) - first.start)


def merged(
    spans: Iterable[RegisterSpan], registers_max: int, partners: Mapping[RegisterSpan, Collection[RegisterSpan]]
) -> list[Block]:
    """Group the neighbouring spans of one unit. A block also reaches out to its spans' ``partners``, if they fit."""
    blocks: list[Block] = []
    end = 0  # of the last block, with those partners
    for span in sorted(spans):
        first = blocks[-1][0] if blocks else None
        length_max = BITS_MAX if span.table in BITS else registers_max
        is_near = first is not None and first.table == span.table and span.start - end <= HOLE_MAX
        if first is not None and is_near and span.end - first.start <= length_max:
            blocks[-1].append(span)
            end = max(end, span.end)
        else:
            blocks.append([span])
            end = span.end
        for partner in partners.get(span, ()):
            if partner.end - blocks[-1][0].start <= length_max:
                end = max(end, partner.end)
    return blocks


@final
class Unit:
    """One unit and the blocks in which it is read. While it is down, a poll sends at most one probe."""

    def __init__(
        self, row: InputRow, link: Link, traffic: Traffic, spans: Mapping[RegisterSpan, Collection[RegisterSpan]]
    ) -> None:
        """``spans`` has, for each one, those that should be read in the same request."""
        self.outage: UnansweredError | None = None  # why the unit counts as down
        self._row, self._link, self._traffic = row, link, traffic
        self._spans, self._partners = sorted(spans), spans
        self._registers_max = row.max_registers
        self._longest_answered = 0  # registers
        self._blocks = merged(self._spans, self._registers_max, self._partners)
        self._merge_at: int | None = None  # monotonic ms
        self._probe_span = self._spans[0]  # one that the unit has answered, if any
        self._failed_probes = 0
        self._rest_until = 0  # monotonic ms
        self._ignored_until: dict[RegisterSpan, int] = {}  # the tags that get no answer although the unit works
        self._refused: set[RegisterSpan] = set()  # the tags for whose sake blocks were halved
        self._readings: dict[RegisterSpan, Reading] = {}  # of the current poll

    async def poll(self, others_work: bool, wanted: Set[RegisterSpan] | None = None) -> dict[RegisterSpan, Reading]:
        """Read all spans of this unit, or its ``wanted`` spans. Raises InputError if the connection is lost.

        ``others_work`` means that another unit on the link answers, and must not wait long for this one.
        """
        self._readings = {}
        if wanted is not None and wanted.isdisjoint(self._spans):
            return self._readings
        if self.outage is not None and not (others_work and boottime_ms() < self._rest_until):
            is_quick = others_work and self._failed_probes % FULL_PROBE_EVERY != 0
            began = boottime_ms()
            await self._probe(QUICK_PROBE_S if is_quick else self._row.timeout / 1000)
            self._traffic.excused_ms += boottime_ms() - began
        if self._merge_at is not None and boottime_ms() >= self._merge_at:
            self._registers_max, self._merge_at = self._row.max_registers, None
            self._merge()
        blocks: list[Block] = []
        for block in self._blocks:
            blocks += await (self._read_or_halve(block) if wanted is None else self._read_part(block, wanted))
        self._blocks = blocks
        once_refused = self._refused & self._readings.keys()
        if any(not self._readings[span].error for span in once_refused):  # the device has changed
            self._merge()
        return self._readings

    def _merge(self) -> None:
        self._blocks, self._refused = merged(self._spans, self._registers_max, self._partners), set()

    async def read_again(self, spans: Collection[RegisterSpan]) -> dict[RegisterSpan, Reading]:
        """Read those of the spans that are this unit's. Raises InputError."""
        self._readings = {}
        for block in self._blocks:
            if wanted := [span for span in block if span in spans]:
                await self._read_or_halve(wanted)
        return self._readings

    async def _read_part(self, block: Block, wanted: Set[RegisterSpan]) -> list[Block]:
        """Read the wanted spans of a block, and return the block, cut wherever a request had to be halved."""
        spans = [span for span in block if span in wanted]
        if len(spans) == len(block):
            return await self._read_or_halve(block)
        cuts = []
        for part in merged(spans, self._registers_max, self._partners):
            _, *later_halves = await self._read_or_halve(part)
            cuts += [block.index(half[0]) for half in later_halves]
        return [block[start:end] for start, end in pairwise([0, *cuts, len(block)])]

    async def _read_or_halve(self, block: Block) -> list[Block]:
        """Read a block, and return the blocks that take its place in later polls."""
        request = whole(block)
        is_too_long = request.table not in BITS and request.length > self._registers_max and len(block) > 1
        if not is_too_long and await self._read(block):
            return [block]
        middle = len(block) // 2
        halves = await self._read_or_halve(block[:middle]) + await self._read_or_halve(block[middle:])
        has_no_bad_address = not any(self._readings[span].error for span in block)
        if (
            has_no_bad_address
            and request.table not in BITS
            and request.length > max(self._longest_answered, _LIMIT_MIN)
        ):
            self._registers_max = min(self._registers_max, max(self._longest_answered, _LIMIT_MIN))
        return halves

    async def _read(self, block: Block) -> bool:
        """Record a block's readings or its error. Return False if its halves should be tried instead."""
        if self.outage is not None:
            self._fail(block, str(self.outage))
            return True
        if len(block) == 1 and boottime_ms() < self._ignored_until.get(block[0], 0):
            self._fail(block, NO_ANSWER)
            return True
        began = boottime_ms()
        try:
            await self._request(block)
        except RefusedError as error:
            if error.smaller_may_work:
                if len(block) > 1:
                    if error.may_pass and self._merge_at is None:
                        self._merge_at = began + MERGE_AGAIN_MS
                    return False
                self._refused.add(block[0])
            self._fail(block, str(error))
        except UnansweredError as error:
            if self.outage is None:
                if len(block) > 1:
                    return False
                self._refused.add(block[0])
                self._ignored_until[block[0]] = self._end_of_rest()
                self._traffic.excused_ms += boottime_ms() - began
            self._fail(block, str(error))
        return True

    async def _request(self, block: Block) -> None:
        """Repeat a failed request if the unit works, so that one lost frame or passing refusal halves no block."""
        request, timeout_s = whole(block), self._row.timeout / 1000
        try:
            entries = await self._link.read(request, timeout_s)
        except RefusedError as error:
            if not error.may_pass or block[0] in self._refused:
                raise
            entries = await self._link.read(request, timeout_s)
        except UnansweredError:
            await self._probe(timeout_s)
            if self.outage is not None or (len(block) == 1 and block[0] in self._refused):
                raise
            entries = await self._link.read(request, timeout_s)
        now = utc_ms()
        for span in block:
            own = entries[span.start - request.start : span.end - request.start]
            self._readings[span] = Reading(own, now, request=self._traffic.requests)
        self._probe_span = block[0]
        if request.table not in BITS:
            self._longest_answered = max(self._longest_answered, request.length)

    async def _probe(self, timeout_s: float) -> None:
        """Find out whether the unit answers at all."""
        try:
            await self._link.read(self._probe_span, min(timeout_s, self._row.timeout / 1000))
        except RefusedError:
            pass
        except UnansweredError as error:
            self.outage, self._rest_until = error, self._end_of_rest()
            self._failed_probes += 1
            # The unit may ignore just this address, so the next probe takes another.
            self._probe_span = self._spans[(self._spans.index(self._probe_span) + 1) % len(self._spans)]
            return
        self.outage, self._failed_probes = None, 0

    def _end_of_rest(self) -> int:
        return boottime_ms() + REST_TIMEOUTS * self._row.timeout

    def _fail(self, block: Block, error: str) -> None:
        now = utc_ms()
        for span in block:
            self._readings[span] = Reading([], now, error)
