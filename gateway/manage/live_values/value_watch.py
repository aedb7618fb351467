"""Feed the last values from a subscription, from stored messages and from the inputs. The caller's ACL applies."""

import contextlib
from collections.abc import Callable, Iterator
from typing import Final, final

from gateway.broker.machines.sources import common
from gateway.broker_access import history_flush
from gateway.broker_access.stored_revisions import stored_revisions
from gateway.common.base.acl import covers
from gateway.common.base.carried_decisions import hints_in
from gateway.common.base.topics import matches
from gateway.common.base.value_options import SourceOptions
from gateway.common.errors import NoBrokerError
from gateway.common.settings.groups.input import InputRow
from gateway.common.settings.table import Settings
from gateway.common.status.sources import SourceSummary
from gateway.common.status.values import LiveValue, LiveValues
from gateway.common.util.filter_index import index_of
from gateway.common.util.times import utc_ms
from gateway.manage.gateway import Gateway
from gateway.manage.live_values import earlier_messages
from gateway.manage.live_values.monitor import Monitor, client_of
from gateway.manage.live_values.value_labels import SourceLabels
from gateway.manage.machines.topic_selection import topic_selection
from gateway.mqtt.packets import Publish
from sparkplug.topic import CERTIFICATES
lazy from gateway.manage.live_values.last_values import LastValues  # protobuf takes several megabytes

_FLUSH_S: Final = 1.0
_RETAINED_S: Final = 0.1  # for the retained messages and births to arrive
_RETAINED_WAITS_MAX: Final = 100  # further ones, while they keep coming


@final
class Watch:
    """Without a ``client``, it has only the stored messages. ``series`` are filters for the stored topics to show."""

    def __init__(
        self,
        gateway: Gateway,
        client: Monitor | None,
        filter: str,
        is_of_source: Callable[[str], bool],
        values: LastValues,
        labels: SourceLabels | None = None,
        only_sent: bool = False,
        machines: int = 1,
        series: list[str] | None = None,
    ) -> None:
        self._series = None if series is None else index_of(series)
        self._labels, self._only_sent, self._machines = labels, only_sent, machines
        self._gateway, self._client, self._filter, self._values = gateway, client, filter, values
        self._is_of_source = is_of_source
        self._is_readable = topic_selection(gateway, filter)
        self._is_first = True
        self._inputs = [row for row in gateway.settings.input if self._is_wanted(row.topic)]
        # These inputs are asked for the tags that are followed, which costs far less than reading their messages.
        self._large_inputs = {row.topic for row in self._inputs if len(row.tags) > values.values_max}
        self._last_answers: dict[str, bytes] = {}  # by topic
        self._polled: dict[str, set[str]] = {}  # the names of the inputs' tags, by topic
        for row in self._inputs:
            self._polled.setdefault(row.topic, set()).update(tag.name for tag in row.tags)

    def read(self, seconds: float) -> LiveValues:
        if self._is_first and self._client is not None:
            history_flush.flush(self._gateway.ask, _FLUSH_S)
        has_retained = self._receive(seconds)
        for _ in range(_RETAINED_WAITS_MAX if self._only_sent else 0):  # its caller reads only once
            has_retained = has_retained and self._receive(seconds)
        if self._is_first:
            self._is_first = False
            self._take_earlier()
        else:
            self._ask_large_inputs()
        values = [value for value in self._values.changes() if not self._has_ended(value)]
        if self._series is not None:
            values = [value for value in values if self._series.overlaps(value["source"])]
        labels = self._labels.of(value["source"] for value in values) if self._labels else {}
        return {"values": values, "labels": labels, "more": self._values.has_more, "now": utc_ms()}

    def _receive(self, seconds: float) -> bool:
        """Take the messages that arrive within this time. Return True if one of them was retained."""
        has_retained = False
        for packet in () if self._client is None else self._client.packets(seconds):
            if isinstance(packet, Publish):
                self._take(packet)
                has_retained = has_retained or packet.retain
        return has_retained

    def _has_ended(self, value: LiveValue) -> bool:
        """The last row of a PLC's removed tag looks like a failed read. Only the settings tell the two apart."""
        names = self._polled.get(value["source"])
        if names is None or not value["stored"] or (value["value"], value["quality"]) != ("null", "bad"):
            return False
        levels = value["name"].split("/")  # the elements of an array are below its tag
        return names.isdisjoint("/".join(levels[:count]) for count in range(1, len(levels) + 1))

    def _is_wanted(self, topic: str) -> bool:
        return self._is_readable(topic) and self._is_of_source(topic)

    def _take(self, packet: Publish) -> None:
        name = packet.topic.decode(errors="replace")
        own = name.removeprefix(CERTIFICATES)
        if not self._is_of_source(own) or name in self._large_inputs:
            return
        if name == own:
            self._values.take(name, packet.payload, utc_ms(), packet.retain, hints_in(packet.props) or None)
        elif matches(self._filter, own) or matches(self._filter, _data_topic(own)):
            self._values.take(name, packet.payload, utc_ms(), True)

    def _take_earlier(self) -> None:
        for message in earlier_messages.from_log(self._gateway, self._is_wanted, self._only_sent, self._machines):
            if message.topic not in self._large_inputs:
                self._values.take_earlier(*message)
        for row in self._inputs:
            for message in self._latest_of(row):
                self._values.take_earlier(*message)

    def _ask_large_inputs(self) -> None:
        for row in self._inputs:
            for message in self._latest_of(row) if row.topic in self._large_inputs else ():
                self._values.take(message.topic, message.payload, message.arrived, False, b"")

    def _latest_of(self, row: InputRow) -> Iterator[earlier_messages.EarlierMessage]:
        """Yield an input's last values of the tags that the search finds, if they are new."""
        values = self._values
        positions = [position for position, tag in enumerate(row.tags) if values.finds(row.topic, tag.name)]
        if len(positions) > values.values_max:
            values.has_more = True
        for message in earlier_messages.from_input(self._gateway, row, positions[: values.values_max]):
            if self._last_answers.get(row.topic) != message.payload:
                self._last_answers[row.topic] = message.payload
                yield message


def present_series(settings: Settings, source: SourceSummary) -> list[str] | None:
    """Return where a machine's values are stored today, or None if that is under its own topics.

    Its topics may also carry what a former device sends now, or what its present device has sent for another machine.
    """
    rule = next((rule for rule in settings.source if rule.name == source["declaration"]), None)
    if rule is None or rule.node or not any(part.series for part in rule.parts):
        return None
    further = [topic for topic in source["topics"] if not any(covers(part.filter, topic) for part in rule.parts)]
    return [*(part.stored_filter for part in rule.parts if not part.is_set_apart), *further]


@contextlib.contextmanager
def watching(
    gateway: Gateway, filter: str, is_of_source: Callable[[str], bool], search: str, series: list[str] | None = None
) -> Iterator[Watch]:
    """Follow the values as destinations get them."""
    revisions = stored_revisions(gateway.data_dir, gateway.settings, gateway.warn)
    values = LastValues(revisions.settings.source_options, revisions.as_stored(), search=search, is_whole=bool(search))
    # Without retain_as_published, the flag marks a stored message.
    with client_of(gateway, filter, retain_as_published=False, with_hints=True) as client:
        yield Watch(gateway, client, filter, is_of_source, values, SourceLabels(gateway), series=series)


def last_known(
    gateway: Gateway, filters: list[str], sources: SourceOptions, most: int, machines: int = 1
) -> LiveValues:
    """Return the last value of each tag as ``sources`` read it, also while the broker is stopped.

    The search goes further if the filters are those of several ``machines``.
    """
    values = LastValues(sources, values_max=most, is_whole=True)
    filter = filters[0] if len(filters) == 1 else common(filters)
    with contextlib.ExitStack() as stack:
        client = None
        with contextlib.suppress(NoBrokerError):
            client = stack.enter_context(client_of(gateway, filter, retain_as_published=False, with_hints=True))
        watch = Watch(gateway, client, filter, index_of(filters).overlaps, values, only_sent=True, machines=machines)
        return watch.read(_RETAINED_S)


def _data_topic(birth: str) -> str:
    return birth.replace("/NBIRTH/", "/NDATA/", 1).replace("/DBIRTH/", "/DDATA/", 1)
