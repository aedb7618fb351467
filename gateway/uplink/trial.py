"""Test one address of an uplink step by step, with a separate client."""

import secrets
import time
from typing import Final

from gateway.core.base.uplink_config import Login
from gateway.mqtt.packets import V5, Connack, Connect, Disconnect, Properties, Publish
from gateway.net.check_client import CheckClient, CheckError
from gateway.settings.uplink import UplinkRow
from gateway.settings.uplink_kinds import Remote
from gateway.uplink.dial import DialError, StepReporter, dial
from gateway.uplink.login import login_of, refusal

WAIT_S: Final = 10.0


async def trial(row: UplinkRow, remote: Remote, client_id: str, report: StepReporter) -> None:
    """Report each successful step, and raise DialError for the one that fails.

    Uses the uplink's heartbeat topic but a different client ID, since the uplink may be connected.
    """
    login = login_of(row, remote, client_id)
    held = await dial(row, remote, report)
    client = CheckClient(row.version, WAIT_S)
    held.take(client)
    try:
        await _log_in(client, login, report)
        topic = row.heartbeat_topic or f"forebay/heartbeat/{client_id}"
        await _round_trip(client, topic, report)
        client.send(Disconnect())
    except CheckError as error:
        raise DialError(error.step, error.why) from None
    finally:
        held.close()


async def _log_in(client: CheckClient, login: Login, report: StepReporter) -> None:
    connect = Connect(login.version, login.client_id, True, login.keep_alive_s, login.username, login.password)
    if login.version == V5:
        connect.properties = Properties()
    client.send(connect)
    connack = await client.expect("CONNECT", Connack)
    if connack.reason:
        text, lasting = refusal(connack.reason, login.version)
        raise DialError("CONNECT", text, lasting)
    found = [f"as {login.client_id}"]
    if connack.properties is not None:
        if connack.properties.receive_maximum >= 0:
            found.append(f"receive maximum {connack.properties.receive_maximum}")
        if connack.properties.maximum_packet_size >= 0:
            found.append(f"packets up to {connack.properties.maximum_packet_size} bytes")
    report("CONNECT", ", ".join(found))


async def _round_trip(client: CheckClient, topic: str, report: StepReporter) -> None:
    await client.subscribe(topic, 0)
    report("SUBSCRIBE", topic)
    payload = secrets.token_hex(8).encode()
    sent_at = time.monotonic()
    await client.publish(topic, payload)
    report("PUBLISH", f"acknowledged in {(time.monotonic() - sent_at) * 1000:.0f} ms")
    while (await client.expect("heartbeat", Publish)).payload != payload:
        pass  # the running uplink's heartbeat
    report("heartbeat", f"round trip in {(time.monotonic() - sent_at) * 1000:.0f} ms")
