"""Find the birth that defines a late message's metrics, and rewrite the message for the current birth.

Each birth of a source records the few births before it, and the late births that arrive after it. Nothing is guessed:
if the candidate births disagree about a metric's alias, the metric is kept only if it carries its name.

``record.origin`` is what the gateway could tell about a message when it arrived:
- CURRENT: it belongs to the current birth, and needs no rewriting.
- EARLIER: the node has reconnected, and its queue continues the earlier sequence. The message belongs to the birth
  that was in force at the offset ``record.since``, or to the last late birth after that.
- UNSURE: likewise, but the sequence is broken or may be the live one, so any later birth is a candidate too.
- UNSEEN: the node queues data but not births, so its birth may never have arrived. The aliases are trusted only if
  the births before it agree with the first birth after it, whose payload is ``record.next_birth``.
- UNKNOWN, or REQUEUED for a former dead letter: only its timestamp can select a birth.
- FOREIGN: another client with the same node id sent the birth, so only its named metrics are kept.

The store's reader adds ``next_birth`` and ``unborn_until``. The latter is set if an NBIRTH had ended the device's birth
by ``since``: it is the offset of the device's next birth, or at most the record's own. ``birth.at`` is a birth's
timestamp, by the node's clock, which may have been set back. ``birth.adopt`` gives a message that birth's aliases.
"""

from collections.abc import Hashable
from copy import copy
from functools import lru_cache
from itertools import pairwise
from typing import Final

from sparkplug._cache.stored_message import Origin, Record
from sparkplug._codec import compression
from sparkplug._metrics.birth import Birth
from sparkplug._metrics.members import remove_metrics, with_members
from sparkplug.model import PayloadError
from sparkplug.sparkplug_b_pb2 import Payload as Pb

EARLIER_MAX: Final = 4
AMBIGUOUS: Final = "it arrived late, and it is not certain which birth defines its aliases"
FOREIGN: Final = "another client with the same node id sent the last birth, which does not define its aliases"


def succeeded(previous: Birth, birth: Birth) -> Birth:
    """Return the current birth after ``birth`` arrives: ``birth``, or ``previous`` if ``birth`` is late. The birth not
    returned is added to the returned one's earlier births.
    """
    current, other = (copy(previous), birth) if birth.late else (birth, copy(previous))
    other.earlier = []
    current.earlier = sorted([*previous.earlier, other], key=_offset)[-EARLIER_MAX:]
    return current


def translate(birth: Birth, epoch: Birth, message: Pb, record: Record) -> list[str]:
    """Rewrite late data for ``birth``, in place; ``epoch`` is the first birth with the same metric definitions.

    Return the labels of the metrics that ``birth`` does not define, or AMBIGUOUS if any metric was removed as
    ambiguous, or FOREIGN if no birth can define it.
    """
    if record.origin is Origin.REQUEUED and _needs_no_alias(message):
        return birth.adopt_named(message)
    chosen, uncertain = choose_birth(birth, epoch, message, record)
    if record.origin is Origin.FOREIGN:
        return uncertain + birth.adopt_named(message)
    return uncertain if chosen.shape == birth.shape else birth.adopt(message, chosen)


def _needs_no_alias(message: Pb) -> bool:
    is_named = all(metric.name for metric in with_members(message.metrics))
    return is_named and not any(metric.HasField("alias") for metric in message.metrics)


def choose_birth(birth: Birth, epoch: Birth, message: Pb, record: Record) -> tuple[Birth, list[str]]:
    """Return the birth that defines late data; ``birth`` is the current one.

    Uncertain aliases are removed from the message. If that costs metrics, the list has AMBIGUOUS or FOREIGN.
    """
    if record.origin is Origin.FOREIGN:
        return birth, [FOREIGN] if _keep_certain(birth, [], message) else []
    unknown = record.origin is Origin.UNSEEN or (record.origin is Origin.EARLIER and epoch.offset > record.since)
    if record.origin is Origin.CURRENT or not (epoch.earlier or unknown):
        return birth, []
    candidates = _candidates(epoch, record, message.timestamp)
    if candidates and record.origin is Origin.REQUEUED and any(metric.is_historical for metric in message.metrics):
        first = min(map(_offset, candidates))  # a node's own history may have the aliases of any later birth
        candidates += [other for other in (*epoch.earlier, epoch) if other.offset > first]
    if record.origin is Origin.UNSEEN:
        following = _next_birth(record.next_birth, "/NDATA/" in record.topic)
        candidates = [*candidates, following] if candidates and following else []
    if not candidates or not agree(candidates):
        return birth, _keep_certain(birth, candidates, message)
    others = [candidate for candidate in candidates if candidate.shape != birth.shape]
    fits = (candidate for candidate in candidates if all(candidate.owner(metric) >= 0 for metric in message.metrics))
    chosen = next(fits, candidates[0]) if others else birth
    return chosen, []


def _keep_certain(birth: Birth, candidates: list[Birth], message: Pb) -> list[str]:
    """Keep the metrics that carry their names, and those whose alias means the same in all candidates."""
    for metric in with_members(message.metrics):
        meanings = (
            {candidate.meanings().get(metric.alias) for candidate in candidates} if metric.HasField("alias") else set()
        )
        meaning = meanings.pop() if len(meanings) == 1 else None
        if meaning is not None and birth.meanings().get(metric.alias) == meaning:
            continue
        metric.ClearField("alias")
    removed = remove_metrics(message, lambda metric: not metric.name and not metric.HasField("alias"))
    return [AMBIGUOUS] if removed else []


@lru_cache(maxsize=4)  # a whole backlog is compared with the same few births
def _next_birth(payload: bytes, of_node: bool) -> Birth | None:
    try:
        return Birth(compression.read(payload), 0, of_node) if payload else None
    except PayloadError:
        return None


def agree(births: list[Birth]) -> bool:
    """Tell whether these births agree: no alias refers to two metrics, and no metric has two aliases."""
    if all(birth.shape == births[0].shape for birth in births):
        return True
    meanings: dict[int, tuple[Hashable, int]] = {}
    aliases: dict[Hashable, int] = {}
    return all(
        meanings.setdefault(alias, meaning) == meaning and aliases.setdefault(meaning[0], alias) == alias
        for birth in births
        for alias, meaning in birth.meanings().items()
    )


def _candidates(epoch: Birth, record: Record, at: int) -> list[Birth]:
    """Return the births that could define a message with this timestamp; none if the correct birth may have been
    discarded.
    """
    known = sorted([*epoch.earlier, epoch], key=_offset)
    forgets = len(epoch.earlier) == EARLIER_MAX  # older births may have been discarded
    dated = [birth for birth in known if birth.at <= at]  # those that are not dated after the message
    if record.origin in (Origin.UNKNOWN, Origin.REQUEUED):
        if not at:
            return [epoch]
        if not dated:
            return [] if forgets else known
        set_back = [birth for birth, following in pairwise(known) if following.at < birth.at <= at]
        return [dated[-1], max(dated, key=_at), *set_back]
    # The birth in force at ``record.since``.
    then = [birth for birth in known if not birth.late and birth.offset <= record.since][-1:]
    since = [birth for birth in known if birth.offset > record.since]
    if record.origin is Origin.EARLIER and (found := [birth for birth in since if birth.late][-1:] or then):
        (birth,) = found
        if 0 < at < birth.at:  # it may be from a backlog that is older still
            older = [other for other in dated if other.offset < birth.offset][-1:]
            return [] if birth.late and forgets and not older else [birth, *older]
        if birth.late or not at:
            return found
        return [birth, *(other for other in since if birth.at < other.at <= at)]
    if not then and (forgets or record.origin is Origin.EARLIER):
        return []
    if at and record.unborn_until in (record.offset, *map(_offset, since)):
        then = []  # an NBIRTH had ended it, and it was not repeated
    by_time = [dated[-1], max(dated, key=_at)] if dated else known  # these two differ if the clock was set back
    # If the clock was set back while a birth was in force, its messages can be dated before it.
    set_back = [birth for birth, following in pairwise(known) if max(following.at, at) < birth.at]
    return then + since + (by_time + set_back if at else [])


def _offset(birth: Birth) -> int:
    return birth.offset


def _at(birth: Birth) -> int:
    return birth.at
