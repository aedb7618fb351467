"""Live values. Like the topic browser, a watch is an MQTT client with the caller's user name, so its ACL applies."""

from typing import Annotated, Final

from gateway.broker.machines.sources import common
from gateway.common.auth.tokens import OPERATOR
from gateway.common.errors import RefusedError
from gateway.common.status.values import LiveValues
from gateway.common.util.filter_index import index_of
from gateway.manage.gateway import Gateway
from gateway.manage.held import Held
from gateway.manage.live_values.value_watch import Watch, present_series, watching
from gateway.manage.machines.source_lookup import read_overview, require_source
from gateway.manage.operation import Range, operation
from gateway.manage.operations.topics import require_filter

_watches: Final[Held[Watch]] = Held("value browser", 16, 15.0)


@operation("POST", "/values/watch", OPERATOR, audited=False, for_viewers=True)
def watch(
    gateway: Gateway, filter: str = "#", source: str = "", search: str = "", sources: list[str] | None = None
) -> dict[str, str]:
    """Follow the values on a topic filter, and return the `id` for reading. It ends after 15 s without a request.

    The name of a `source`, or those of several `sources`, select their topics instead. `search` leaves only the values
    with this text in TOPIC/NAME.
    """
    names = [source] if source else sources or []
    series = None
    if names:
        everyone = read_overview(gateway)["sources"]
        if not (topics := [topic for name in names for topic in require_source(everyone, name)["topics"]]):
            raise RefusedError(f"{names[0]} has sent no message yet")
        filter = common(topics)
        if source:
            series = present_series(gateway.settings, require_source(everyone, source))
    require_filter(filter)
    is_of_source = index_of(topics).overlaps if names else bool
    return {"id": _watches.open(watching(gateway, filter, is_of_source, search, series))}


@operation("GET", "/values/watch", OPERATOR, slow=True, for_viewers=True)
def read(gateway: Gateway, id: str, seconds: Annotated[float, Range(0.1, 5)] = 1) -> LiveValues:
    """Wait, and return the last of the values that have arrived since the previous request, for up to 1,000 tags.

    The first answer also has the last known values: of retained messages, births, inputs and the end of the history.
    """
    with _watches.use(id) as found:
        return found.read(seconds)


@operation("DELETE", "/values/watch", OPERATOR, audited=False, for_viewers=True)
def unwatch(gateway: Gateway, id: str) -> None:
    """Stop following values."""
    _watches.close(id)
