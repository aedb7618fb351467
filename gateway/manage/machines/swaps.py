"""Tell the old device of a machine from the new one, and whether the new one has taken over. Times are UTC ms."""

from collections.abc import Iterator, Mapping, Sequence

from gateway.broker.machines.known_sources import OVERLAP_MS
from gateway.broker.machines.records import MachineRecord, Records, Sent
from gateway.broker.machines.sources import ANY, node_of
from gateway.broker.report.traffic_summary import Seen
from gateway.common.base.acl import covers
from gateway.common.base.topics import overlap
from gateway.common.base.wording import first_few
from gateway.common.errors import UsageError
from gateway.common.settings.groups.source import SourceRule
from gateway.common.settings.groups.source_parts import PARTS_MAX, Part, distance
from gateway.common.status.sources import SourceSummary
from gateway.common.util.times import utc_ms
from gateway.manage.machines.claims import NAMED_MAX
from gateway.manage.machines.device_moves import Move, most_similar, move_to
from gateway.manage.machines.own_filters import own_parts, own_topics, record_of
from gateway.manage.machines.source_directory import QUIET_MS


def last_sent(parts: Sequence[Part], seen: Mapping[str, Seen]) -> int:
    return max(
        (own.last for topic, own in seen.items() if any(covers(part.filter, topic) for part in parts)), default=0
    )


def has_taken_over(
    new: Sequence[Part], old: Sequence[Part], seen: Mapping[str, Seen], records: Records, everyone: list[SourceSummary]
) -> bool:
    """It has if it has sent last, or is sending beside the old device. A spare may have sent long ago."""
    new_last = last_sent(new, seen)
    if new_last > last_sent(old, seen):
        return True
    connected = {client["client_id"] for source in everyone for client in source["clients"] if client["connected"]}
    sent = [one for part in new for one in records.sent_within(part.filter)]
    clients = (own.client for one in sent for own in one.sender.clients if one.topic in own.topics)
    is_connected = any(client is not None and client.client_id in connected for client in clients)
    is_online = any(
        one.sender.name == source["name"] and source["state"] == "online" for one in sent for source in everyone
    )
    return is_online or (is_connected and utc_ms() - new_last < QUIET_MS)


def last_of(sent: Sent, seen: Mapping[str, Seen]) -> int:
    """The records note a collected topic of a client that was not added only once for each connection."""
    return max(sent.times.last, seen[sent.topic].last if sent.topic in seen else 0)


def sent_beside(records: Records, seen: Mapping[str, Seen], new: Sequence[Part], old: Sequence[Part]) -> list[Sent]:
    """Return the topics of the new device that began before the old device had stopped, and did not end long before."""
    stopped = max((last_of(one, seen) for part in old for one in records.sent_within(part.filter)), default=0)
    sent = (one for part in new for one in records.sent_within(part.filter))
    return [one for one in sent if one.times.first + OVERLAP_MS < stopped < last_of(one, seen) + QUIET_MS]


def move_from_stopped_device(records: Records, seen: Mapping[str, Seen], typed: Part, parts: Sequence[Part]) -> Move:
    """A machine may have several alike devices, such as the plugs of one login. The new device follows the one that
    has not sent beside it. Raises UsageError if that does not tell them apart.
    """
    has_topics_below = any(topic.startswith(f"{typed.head}/") for topic in seen)
    move = move_to(typed, parts, has_topics_below)
    first, *others = most_similar(typed, parts)
    neighbours = [part for part in others if move.applied(part.head) == part.head]
    if typed.is_node or not neighbours or move.old == move.new:
        return move
    alike = [first, *neighbours]
    stopped = [part for part in alike if not sent_beside(records, seen, [Part(f"{typed.head}/#")], [part])]
    if len(stopped) != 1:
        named = first_few([part.filter for part in stopped or alike], NAMED_MAX)
        raise UsageError(
            f"{typed.filter} could replace any of {named}. "
            "Replace it after the swap, when the new device and all of its neighbours have sent"
        )
    return move_to(typed, [*stopped, *parts], has_topics_below)


def parts_of_old_device(records: Records, source: SourceSummary, typed: Part | None) -> list[Part]:
    """For a machine without declared topics. The new device may have sent with its login already."""
    topics = own_topics(records, source) or source["topics"]
    if typed is None:
        return own_parts(records, source, topics)
    others = [topic for topic in topics if not overlap(topic, typed.filter) and not covers(f"{typed.head}/#", topic)]
    if not others or typed.is_node:
        return own_parts(records, source, others or topics)
    firsts = {sent.topic: sent.times.first for topic in others for sent in records.sent_within(topic)}
    oldest_first = sorted(others, key=lambda topic: firsts.get(topic, 0))
    move = move_to(typed, [Part(topic) for topic in oldest_first], len(others) < len(topics))
    moved = {move.applied(topic) for topic in others if move.applied(topic) != topic}
    old = [topic for topic in others if topic not in moved and move.new_levels().isdisjoint(topic.split("/"))]
    return own_parts(records, source, old)


def undeclared_parts(records: Records, source: SourceSummary, rule: SourceRule, move: Move) -> list[Part]:
    """Return parts for the old device's topics that its declaration lacks, so that their series continue too."""
    topics = [
        topic
        for topic in own_topics(records, source)
        if move.applied(topic) != topic and move.new_levels().isdisjoint(topic.split("/"))
        if not any(overlap(part.filter, topic) for part in rule.parts) and not records.table_around(topic)
    ]
    first = rule.parts[0]
    to_series = Move(first.head, first.stored_head)
    parts = [part.stored_as(to_series.applied(part.head)) for part in own_parts(records, source, topics)]
    return [part for part in parts if not any(overlap(part.filter, own.filter) for own in rule.parts)]


def former_parts(
    parts: Sequence[Part], new: Sequence[Part], seen: Mapping[str, Seen], records: Records, is_taken_over: bool
) -> list[Part]:
    """Return what becomes of a machine's parts when it gets new ones, the latest device first."""
    filters = {part.filter for part in new}
    replaced = [part._replace(is_former=True) for part in parts if not part.is_former and part.filter not in filters]
    earlier = [
        part for part in (*parts, *implied_formers(parts, records)) if part.is_former and part.filter not in filters
    ]
    if last_sent(replaced, seen):
        earlier = [part.set_apart() for part in earlier]
    elif any(part.is_former and not part.is_set_apart for part in parts):
        replaced = []  # they were mistyped, or that device has never come
    if is_taken_over:
        replaced, earlier = ([part.set_apart() for part in own] for own in (replaced, earlier))
    earlier.sort(key=lambda part: not any(overlap(part.filter, own.stored_filter) for own in new))
    return [*replaced, *earlier][: PARTS_MAX + 1 - len(new)]


def implied_formers(parts: Sequence[Part], records: Records) -> list[Part]:
    """Return the topics of a series that are stored nowhere else. An old record does not note a replaced device."""
    series = [Part(part.stored_filter, "", True) for part in parts if part.series and not part.is_former]
    series = [own for own in series if not any(overlap(own.filter, part.filter) for part in parts)]
    return [own for own in series if not any(other.part.series for other in records.owned_around(own.filter))]


def likely_successor(records: Records, seen: Mapping[str, Seen], source: SourceSummary) -> str:
    """Return a topic or node that has begun when a similar one of this machine has stopped, or ""."""
    record = record_of(records, source)
    if record is None:
        return ""
    own = list(_of_present_device(records, record))
    former = [part.filter for part in record.rule.also if part.is_former] if record.rule else []
    candidates = [
        new
        for new in records.sent_within(ANY)
        if new.sender is record or not new.sender.is_added
        if not any(covers(filter, new.topic) for filter in (*former, *(record.rule.filters if record.rule else ())))
        if _has_followed(new, own, seen)
    ]
    best = max(
        candidates, key=lambda new: (new.sender is record, last_of(new, seen), new.times.was_collected), default=None
    )
    return "" if best is None else node_of(best.topic) or best.topic


def _of_present_device(records: Records, record: MachineRecord) -> Iterator[Sent]:
    if record.rule is not None and record.rule.has_topics:
        filters = record.rule.filters
    else:
        filters = [topic for client in record.clients for topic in client.topics]
    return (sent for filter in filters for sent in records.sent_within(filter))


def _has_followed(new: Sent, own: list[Sent], seen: Mapping[str, Seen]) -> bool:
    for old in own:
        if old.topic.count("/") != new.topic.count("/") or distance(old.topic, new.topic) != 1:
            continue
        levels = Move(new.topic, old.topic).new_levels()
        of_old = [sent for sent in own if not levels.isdisjoint(sent.topic.split("/"))]
        is_other_client = new.sender is not old.sender or new.times.client != old.times.client
        has_stopped = all(last_of(sent, seen) <= new.times.first + OVERLAP_MS for sent in of_old)
        is_last_level = old.topic.rpartition("/")[0] == new.topic.rpartition("/")[0]
        if has_stopped and new.times.first > old.times.first and (is_other_client or not is_last_level):
            return True
    return False
