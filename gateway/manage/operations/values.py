"""Live values. Like the topic browser, a watch is an MQTT client with the caller's user name, so its ACL applies."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Annotated, Final

from gateway.broker.history.revisions.stored import stored_revisions
from gateway.broker.net import history_flush
from gateway.broker.services.report.coverage import index_of
from gateway.broker.services.report.sources import common
from gateway.common.auth.tokens import OPERATOR
from gateway.common.base.topics import matches
from gateway.common.errors import RefusedError
from gateway.common.status.values import LiveValues
from gateway.common.util.times import utc_ms
from gateway.manage import earlier_messages
from gateway.manage.gateway import Gateway
from gateway.manage.held import Held
from gateway.manage.operation import Range, operation
from gateway.manage.operations.history_export import topic_selection
from gateway.manage.operations.topics import client_of, require_filter
from gateway.manage.source_lookup import read_overview, require_source
from gateway.mqtt.packets import Publish
from sparkplug.topic import CERTIFICATES

_FLUSH_S: Final = 1.0
_Read = Callable[[float], LiveValues]
_watches: Final[Held[_Read]] = Held("value browser", 16, 15.0)


@operation("POST", "/values/watch", OPERATOR, audited=False, for_viewers=True)
def watch(gateway: Gateway, filter: str = "#", source: str = "") -> dict[str, str]:
    """Follow the values on a topic filter, and return the `id` for reading. It ends after 15 s without a request.

    The name of a `source` selects its topics instead.
    """
    if source:
        if not (topics := require_source(read_overview(gateway)["sources"], source)["topics"]):
            raise RefusedError(f"{source} has sent no message yet")
        filter = common(topics)
    require_filter(filter)
    return {"id": _watches.open(_following(gateway, filter, index_of(topics).overlaps if source else bool))}


@operation("GET", "/values/watch", OPERATOR, slow=True, for_viewers=True)
def read(gateway: Gateway, id: str, seconds: Annotated[float, Range(0.1, 5)] = 1) -> LiveValues:
    """Wait, and return the last of the values that have arrived since the previous request, for up to 1,000 tags.

    The first answer also has the last known values: of retained messages, births, inputs and the end of the history.
    """
    with _watches.use(id) as read_for:
        return read_for(seconds)


@operation("DELETE", "/values/watch", OPERATOR, audited=False, for_viewers=True)
def unwatch(gateway: Gateway, id: str) -> None:
    """Stop following values."""
    _watches.close(id)


@contextmanager
def _following(gateway: Gateway, filter: str, is_of_source: Callable[[str], bool]) -> Iterator[_Read]:
    from gateway.manage.last_values import VALUES_MAX, LastValues  # protobuf takes several megabytes

    revisions = stored_revisions(gateway.data_dir, gateway.settings, gateway.warn)
    values = LastValues(gateway.settings.source_options, revisions.as_stored())
    is_first = True

    def read_for(seconds: float) -> LiveValues:
        nonlocal is_first
        if is_first:
            history_flush.flush(gateway.ask, _FLUSH_S)
        for packet in client.packets(seconds):
            if isinstance(packet, Publish):
                name = packet.topic.decode(errors="replace")
                if not is_of_source(name.removeprefix(CERTIFICATES)):
                    continue
                if not name.startswith(CERTIFICATES):
                    values.take(name, packet.payload, utc_ms(), packet.retain)
                elif matches(filter, born := name.removeprefix(CERTIFICATES)) or matches(filter, _data_topic(born)):
                    values.take(name, packet.payload, utc_ms(), True)
        if is_first:
            is_first, is_readable = False, topic_selection(gateway, filter)

            def is_wanted(topic: str) -> bool:
                return is_readable(topic) and is_of_source(topic)

            for message in earlier_messages.from_log(gateway, is_wanted):
                values.take_earlier(*message)
            for message in earlier_messages.from_inputs(gateway, is_wanted, VALUES_MAX):
                values.take_earlier(*message)
        return {"values": values.changes(), "more": values.has_more, "now": utc_ms()}

    with client_of(gateway, filter, retain_as_published=False) as client:  # so that the flag marks a stored message
        yield read_for


def _data_topic(birth: str) -> str:
    return birth.replace("/NBIRTH/", "/NDATA/", 1).replace("/DBIRTH/", "/DDATA/", 1)
