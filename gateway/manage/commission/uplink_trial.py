"""Test one address of an uplink step by step, with a separate client that sends the same packets as the uplink."""

import secrets
import time
from collections.abc import Sequence
from typing import Final, final

from gateway.broker.features.uplink.handshake import connect_packet
from gateway.broker.features.uplink.subscriptions import FILTERS_MAX, filters_of
from gateway.broker.net.small_client import ClientError, SmallClient, describe
from gateway.broker.services.uplink.connect import DialError, OpenConnection, StepReporter, dial
from gateway.broker.services.uplink.core_config import (
    NO_HEARTBEAT,
    NO_STATUS,
    cause_of_connack,
    falls_back,
    login_of,
    refusal,
    rule_problem,
    uplink_of,
    use_v3,
)
from gateway.broker.services.uplink.version_probe import IGNORES_MQTT_5, must_fall_back, wrong_version
from gateway.common.base.limits import Limits
from gateway.common.base.uplink_config import Login, rule_for
from gateway.common.problems.catalogue import SPARKPLUG_TOPIC_RENAMED
from gateway.common.settings.groups.uplink import UplinkRow
from gateway.common.settings.uplink_kinds import Remote
from gateway.mqtt.encode import make_publish
from gateway.mqtt.packets import (
    V5,
    Connack,
    Disconnect,
    Pingreq,
    Pingresp,
    Properties,
    Publish,
    Suback,
    Subscribe,
    Unsubscribe,
)
from gateway.mqtt.reasons import UNSUPPORTED_PROTOCOL_VERSION
from sparkplug.topic import build_state

SETTLE_S: Final = 0.3  # for a broker that disconnects only after it has answered the PINGREQ


async def trial(
    row: UplinkRow,
    remote: Remote,
    client_id: str,
    report: StepReporter,
    topics: Sequence[str] = (),
    shared: bool = False,
) -> None:
    """Report each successful step, and raise DialError for the step that fails.

    ``client_id`` should differ from that of the uplink, which may be connected; ``shared`` means that the two ids are
    the same. An empty message is published on each of the local ``topics``; without them, no data topic is used.
    """
    if problem := rule_problem(row):
        raise DialError("rules", problem)
    trial = _Trial(row, remote, login_of(row, remote, client_id), report, shared or client_id == row.client_id)
    try:
        await trial.log_in()
        await trial.heartbeat()
        await trial.status()
        for topic in topics:
            await trial.publish(topic)
        await trial.host_state()
        await trial.subscribe()
    except ClientError as error:
        raise DialError(error.step, error.why) from None
    finally:
        trial.close()


@final
class _Trial:
    """The steps of one test. Each reports its success, or raises DialError or ClientError."""

    def __init__(self, row: UplinkRow, remote: Remote, login: Login, report: StepReporter, shared: bool) -> None:
        self._row, self._remote, self._login, self._report = row, remote, login, report
        self._uplink = uplink_of(row)
        self._no_status = NO_STATUS.format(name=row.name)
        self._own_session = not shared or row.clean_session  # otherwise it is the uplink's, and must stay as it is
        self._client = SmallClient(row.version, row.connack_timeout_ms / 1000)
        self._held: OpenConnection | None = None
        self._connected = False

    def close(self) -> None:
        if self._connected and not self._client.closed.is_set():
            properties = Properties()
            if self._own_session:
                properties.session_expiry_interval = 0
            self._client.send(Disconnect(0, properties if self._login.version == V5 else None))
        self._connected = False
        if self._held is not None:
            self._held.close()

    async def _connect(self, report: StepReporter) -> Connack:
        self.close()
        self._held = await dial(self._row, self._remote, report)
        self._client = SmallClient(self._login.version, self._row.connack_timeout_ms / 1000)
        self._held.take(self._client)
        connect = connect_packet(self._uplink, self._login, Limits(), "test", self._own_session)
        if connect.will is not None and self._row.status_topic:
            connect.will.retain = False  # the running uplink's state is retained there
        self._client.send(connect)
        connack = await self._client.expect("CONNECT", Connack)
        self._connected = connack.reason == 0
        return connack

    async def _accepts(self) -> bool:
        """Connect again with the login as it is now, without reporting, and tell whether the broker accepts it."""
        try:
            return (await self._connect(lambda step, what: None)).reason == 0
        except ClientError, DialError:
            return False

    async def log_in(self) -> None:
        login = self._login
        found = None
        try:
            connack = await self._connect_in_any_version()
            found = connack.properties
            error = DialError("CONNECT", *refusal(connack.reason, login.version), cause_of_connack(connack.reason))
        except ClientError as failure:
            error = DialError(failure.step, failure.why)
        if not self._connected and login.bridge:
            login.bridge = False  # the uplink falls back likewise
            await self._accepts()
        if not self._connected:
            raise await self._explained(error)
        self._report("CONNECT", ", ".join([f"as {login.client_id}", *self._limits(found)]))

    async def _connect_in_any_version(self) -> Connack:
        """Fall back to MQTT 3.1.1 where the uplink does."""
        try:
            connack = await self._connect(self._report)
        except ClientError:
            if self._login.version != V5 or not await must_fall_back(self._row, self._remote):
                raise
            why = IGNORES_MQTT_5
        else:
            if connack.reason != UNSUPPORTED_PROTOCOL_VERSION:
                return connack
            if not falls_back(self._row, connack.reason):
                raise wrong_version(self._row, refusal(connack.reason, V5)[0])
            why = "the broker refuses MQTT 5"
        self._report("version", f"{why}, so the uplink uses MQTT 3.1.1")
        use_v3(self._login, self._row)
        return await self._connect(lambda step, what: None)

    async def _explained(self, error: DialError) -> DialError:
        """Find out whether the broker refuses the CONNECT because of the will or the user property."""
        login = self._login
        if login.status_topic:
            topic, login.status_topic = login.status_topic, ""
            if await self._accepts():
                return DialError("CONNECT", f"{error.why}, because of the will on {topic}: {self._no_status}", True)
        if login.announces and login.version == V5:
            login.announces = False
            if await self._accepts():
                advice = f"forebay uplink set {self._row.name} --set origin_property=false"
                return DialError("CONNECT", f"{error.why}, because of its user property: {advice}")
        return error

    def _limits(self, found: Properties | None) -> list[str]:
        if found is None:
            return []
        named = (
            ("receive maximum {}", found.receive_maximum),
            ("packets up to {} bytes", found.maximum_packet_size),
            ("QoS up to {}", found.maximum_qos),
            ("session expiry {} s", found.session_expiry_interval),
        )
        limits = [text.format(value) for text, value in named if value >= 0]  # the broker has not sent the others
        if found.retain_available == 0:
            limits.append("no retained messages")
        return limits

    async def heartbeat(self) -> None:
        topic, client = self._login.beat_topic, self._client
        if not topic:
            return
        try:
            await client.subscribe(topic, 0)
            self._report("SUBSCRIBE", topic)
            payload = secrets.token_hex(8).encode()
            sent_at = time.monotonic()
            await client.publish(topic, payload)
            self._report("PUBLISH", f"acknowledged in {(time.monotonic() - sent_at) * 1000:.0f} ms")
            if self._login.bridge:
                return self._report("heartbeat", "not awaited: a bridge may not get its own messages back")
            while (await client.expect("heartbeat", Publish)).payload != payload:
                pass  # the running uplink's heartbeat
        except ClientError as error:
            raise DialError(error.step, f"{error.why}: {NO_HEARTBEAT.format(name=self._row.name)}") from None
        self._report("heartbeat", f"round trip in {(time.monotonic() - sent_at) * 1000:.0f} ms")

    async def status(self) -> None:
        """Publish the connection state without RETAIN, so that the test leaves no retained message."""
        topic, client = self._login.status_topic, self._client
        if not topic:
            return
        client.write(make_publish(topic, b"1", 0, version=self._login.version).frame)
        try:
            await client.outlasts("status", SETTLE_S)
            client.send(Pingreq())
            await client.expect("status", Pingresp)
        except ClientError as error:
            raise DialError("status", f"{topic}: {error.why}: {self._no_status}") from None
        self._report("status", topic)

    async def publish(self, topic: str) -> None:
        rule = rule_for(self._uplink.rules, topic, True)
        if rule is None or not 0 < len(topic) <= 1024 or not topic.isprintable() or "+" in topic or "#" in topic:
            raise DialError("out", f"{topic}: expected a local topic that an out rule covers")
        there = rule.remote_name(topic)
        limits = self._uplink.topic_limits
        if limits is not None and (why := limits.violation(there)):
            raise DialError("out", f"{there}: {why}")
        try:
            await self._client.publish(there, b"")
        except ClientError as error:
            raise DialError("out", error.why) from None
        self._report("out", there)

    async def host_state(self) -> None:
        """Check that the primary host's retained STATE, if there is one, arrives on its own topic."""
        sparkplug, client = self._row.sparkplug, self._client
        if sparkplug is None or not sparkplug.primary_host or not self._own_session:
            return
        topic = build_state(sparkplug.primary_host, legacy=sparkplug.legacy_state)
        await client.subscribe(topic, 0)
        await client.outlasts("Sparkplug", SETTLE_S)
        client.send(Unsubscribe(3, [topic]))
        arrived = {message.topic.decode() for message in iter(client.receive_arrived, None)}
        renamed = topic.replace(".", "/")
        if renamed != topic and renamed in arrived:
            why = f"the broker renames {topic} to {renamed}, as RabbitMQ does"
            raise DialError("Sparkplug", f"{why}: {SPARKPLUG_TOPIC_RENAMED.step}")
        self._report("Sparkplug", topic if topic in arrived else f"{topic}: the host has left no STATE there yet")

    async def subscribe(self) -> None:
        """Subscribe to the "in" rules. Their messages are not acknowledged."""
        filters = filters_of(self._uplink, self._login.version, True)
        for at in range(0, len(filters), FILTERS_MAX):
            some = filters[at : at + FILTERS_MAX]
            self._client.send(Subscribe(2, some))
            codes = (await self._client.expect("in", Suback)).reasons
            if self._own_session:
                self._client.send(Unsubscribe(3, [subscription.filter for subscription in some]))
            for subscription, code in zip(some, codes, strict=False):
                if code >= 0x80:
                    raise DialError("in", f"{subscription.filter}: {describe(code)}")
                self._report("in", subscription.filter)
