"""An MQTT client of the local broker with the caller's user name, so that the caller's ACL applies."""

import secrets
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final, final

from gateway.broker.net.small_client import FAILURE, ClientError, SmallClient, describe
from gateway.broker_access.control_client import open_tunnel, unreachable
from gateway.broker_access.metric_names import Names
from gateway.common.base.carried_decisions import WANTS_HINTS
from gateway.common.base.identity import MONITOR_PREFIX
from gateway.common.base.stamp import REQUEST
from gateway.common.base.topics import overlap
from gateway.common.errors import RefusedError
from gateway.manage.gateway import Gateway
from gateway.mqtt.packets import V5, Connack, Connect, Disconnect, Filter, Packet, Properties, Suback, Subscribe
from sparkplug.topic import CERTIFICATES

ANSWER_S: Final = 10.0


@final
class Monitor:
    """A subscription of the caller, with the births that name its Sparkplug metrics."""

    def __init__(self, client: SmallClient, filter: str) -> None:
        self.client = client
        self.filter = filter
        self.names = Names()

    def packets(self, seconds: float) -> Iterator[Packet]:
        """Yield the packets that arrive within this time. Raises RefusedError if the broker disconnects."""
        try:
            yield from self.client.packets(seconds)
        except ClientError as error:
            if error.code >= FAILURE:
                raise RefusedError(f"refused by the broker: {describe(error.code)}") from None
            raise RefusedError("the broker closed the connection") from None


@contextmanager
def client_of(
    gateway: Gateway, filter: str = "", *more: str, retain_as_published: bool = True, with_hints: bool = False
) -> Iterator[Monitor]:
    """Connect as the caller, and subscribe if there are filters."""
    try:
        tunnel = open_tunnel(gateway.control_socket)
    except OSError as error:
        raise unreachable(gateway.control_socket, error) from None
    with tunnel:
        client = SmallClient(V5, ANSWER_S)
        client.use_blocking(tunnel)
        monitor = Monitor(client, filter)
        connect = Connect(V5, f"{MONITOR_PREFIX}{secrets.token_hex(8)}", True, 0, gateway.caller.user or None)
        if with_hints:
            connect.properties = Properties()
            connect.properties.user_properties = [REQUEST, WANTS_HINTS]
        client.send(connect)
        connack = next(monitor.packets(ANSWER_S), None)
        if connack is None:
            raise RefusedError(f"the broker did not answer within {ANSWER_S:g} s")
        if isinstance(connack, Connack) and connack.reason >= FAILURE:
            raise RefusedError(f"refused by the broker: {describe(connack.reason)}")
        if filter:
            wanted = (filter, *more)
            filters = [Filter(text, 0, retain_as_published=retain_as_published) for text in wanted]
            # for the metric names; without permission, aliases are shown
            if any(overlap(text, "spBv1.0/#") for text in wanted):
                filters.append(Filter(CERTIFICATES + "#", 0))
            client.send(Subscribe(1, filters))
            answer = next(monitor.packets(ANSWER_S), None)
            if isinstance(answer, Suback) and answer.reasons[0] >= FAILURE:
                raise RefusedError(f"{filter}: {describe(answer.reasons[0])}")
        try:
            yield monitor
        finally:
            with suppress(OSError):
                client.send(Disconnect(0))
