"""The health check that confirms an update: a QoS 1 message is published, stored on disk and received again.

It connects over the control socket, so it needs no credentials, and then takes the same path as any client. Its topic
begins with ``$``, so collectors with wildcard subscriptions never see it.
"""

import asyncio
import os
import socket
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path
from typing import Final

from gateway.broker.net.control_path import elsewhere
from gateway.broker.net.small_client import ClientError, SmallClient
from gateway.broker_access.control_client import open_tunnel
from gateway.common.auth.policy import HEALTH_ID, HEALTH_TOPIC
from gateway.common.errors import NotStartedError, RefusedError
from gateway.mqtt.packets import V5, Connect, Disconnect, Properties, Publish

ANSWER_S: Final = 20.0  # per packet; allows for slow SD cards
_SESSION_S: Final = 300  # the session expiry of the check's subscriber


class UnhealthyError(Exception):
    """The health check failed."""


def round_trip(control: Path, answer_s: float = ANSWER_S) -> None:
    """Publish to an offline persistent session, then reconnect it and expect the message. Raises UnhealthyError."""
    try:
        asyncio.run(_round_trip(control, answer_s))
    except ClientError as error:
        raise UnhealthyError(f"the broker failed at {error}") from None
    except TimeoutError:
        raise UnhealthyError(f"the broker does not answer within {answer_s:g} s") from None
    except OSError as error:
        raise UnhealthyError(f"the broker closed the connection: {error.strerror or error}") from None


def wait_for_health(control: Path, seconds: float) -> str:
    """Return "" as soon as the broker is healthy, or the last error after ``seconds``."""
    end = time.monotonic() + seconds
    while True:
        try:
            round_trip(control)
        except UnhealthyError as error:
            reason = str(error)
        else:
            return ""
        if time.monotonic() >= end:
            return reason
        time.sleep(min(1.0, max(0.0, end - time.monotonic())))


async def _round_trip(control: Path, timeout_s: float) -> None:
    payload = os.urandom(16)
    async with _connected(control, HEALTH_ID, timeout_s, expiry_s=_SESSION_S) as reader:
        if await reader.subscribe(HEALTH_TOPIC, 1) != 1:
            raise UnhealthyError("the broker did not grant QoS 1")
    async with _connected(control, f"{HEALTH_ID}-publisher", timeout_s) as publisher:
        await publisher.publish(HEALTH_TOPIC, payload)
    async with _connected(control, HEALTH_ID, timeout_s, clean=False) as reader:
        message = await reader.expect("delivery", Publish)
        reader.acknowledge(message)
        if message.payload != payload:
            raise UnhealthyError("the message received differs from the one published")


@asynccontextmanager
async def _connected(
    control: Path, client_id: str, timeout_s: float, *, clean: bool = True, expiry_s: int = 0
) -> AsyncIterator[SmallClient]:
    """Connect with a persistent session that expires ``expiry_s`` after the block ends."""
    client = await SmallClient.through_tunnel(_tunnel_to(control, timeout_s), timeout_s)
    with closing(client):
        properties = Properties()
        properties.session_expiry_interval = _SESSION_S
        await client.connect(Connect(V5, client_id, clean, 0, None, None, None, properties))
        yield client
        properties.session_expiry_interval = expiry_s
        client.send(Disconnect(properties=properties))
        await asyncio.wait_for(client.closed.wait(), timeout_s)


def _tunnel_to(control: Path, timeout_s: float) -> socket.socket:
    try:
        return open_tunnel(control, timeout_s, vouched=False, fallback=False)
    except TimeoutError, ConnectionResetError, BrokenPipeError:
        raise  # the broker runs, but does not answer
    except OSError as error:
        if elsewhere(control).is_socket():
            raise UnhealthyError(f"the broker cannot write to {control.parent}") from None
        raise UnhealthyError(f"the broker is not running ({control}: {error.strerror or error})") from None
    except (NotStartedError, RefusedError) as error:
        raise UnhealthyError(f"the broker refused MQTT over its control socket: {error}") from None
