"""Tell a broker that ignores MQTT 5 from a network fault.

Some brokers that know only MQTT 3.1.1 send no refusal: they stay silent, or close the connection.
"""

import asyncio
import secrets
from typing import Final

from gateway.broker.features.uplink.handshake import connect_packet
from gateway.broker.net.small_client import ClientError, SmallClient
from gateway.broker.services.uplink.connect import DialError, dial
from gateway.broker.services.uplink.core_config import login_of, uplink_of
from gateway.common.base.limits import Limits
from gateway.common.settings.groups.uplink import UplinkRow, obstacle_to_v3
from gateway.common.settings.uplink_kinds import Remote
from gateway.common.status import failures
from gateway.mqtt.packets import V5, V311, Connack, Disconnect

IGNORES_MQTT_5: Final = "the broker answers MQTT 3.1.1, but not MQTT 5"
ROUNDS_MAX: Final = 6  # a link that cuts connections at random often imitates one round


async def must_fall_back(row: UplinkRow, remote: Remote) -> bool:
    """Probe a broker that has not answered a CONNECT of MQTT 5.

    Raises DialError if the broker cannot be reached, or needs MQTT 3.1.1 although the uplink may not fall back.
    """
    if not await answers(row, remote, V311):
        return False
    loop = asyncio.get_running_loop()
    end = loop.time() + row.connack_timeout_ms / 1000
    for _ in range(ROUNDS_MAX):
        if await answers(row, remote, V5) or not await answers(row, remote, V311):
            return False
        if loop.time() >= end:  # a silent broker takes the whole timeout in every round
            break
    if not row.may_fall_back or row.sparkplug is not None:  # the nodes' connections follow only a refusal
        raise wrong_version(row, IGNORES_MQTT_5)
    return True


def wrong_version(row: UplinkRow, why: str) -> DialError:
    if obstacle := obstacle_to_v3(row):
        return DialError("CONNECT", f"{why}, but {obstacle}", True, failures.OTHER_VERSION)
    return DialError(
        "CONNECT", f"{why}: forebay uplink set {row.name} --set version=3.1.1", True, failures.OTHER_VERSION
    )


async def answers(row: UplinkRow, remote: Remote, version: int) -> bool:
    """Tell whether the broker accepts or refuses a CONNECT. The uplink's session stays as it is. Raises DialError."""
    login = login_of(row, remote, f"forebay{secrets.token_hex(8)}")
    login.version, login.session_expiry_s = version, 0
    login.status_topic, login.announces = "", False
    client = SmallClient(version, row.connack_timeout_ms / 1000)
    held = await dial(row, remote)
    try:
        held.take(client)
        client.send(connect_packet(uplink_of(row), login, Limits(), "", True))
        connack = await client.expect("CONNECT", Connack)
        if connack.reason == 0 and not client.closed.is_set():
            client.send(Disconnect(0, None))
    except ClientError:
        return False
    finally:
        held.close()
    return True
