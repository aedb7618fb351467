"""Store one batch of every kind of persistent state, and later verify it by receiving the messages over TCP.

Batches have labels, so several versions can write to one directory in turn.
"""

import json
import tomllib
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from tests.compat.release import Gateway
from tests.conformance.client import Client, Got
from tests.conformance.peer import Peer, TcpHost
from tests.support.process.harness import Broker
from tests.support.process.waiting import wait_for
from tests.support.sparkplug import spb_bytes

COUNT: Final = 50  # more than the inflight window
DELAY_S: Final = 8  # long enough for the writer to stop first
PERSISTENT: Final = {"clean": False, "expiry": 86_400}
PROPERTIES: Final = {"content_type": "text/plain", "correlation_data": b"\0\xff", "user_property": [("unit", "°C")]}
FILTERS: Final = {
    "qos1": "qos1/#",
    "qos2": "qos2/#",
    "application": "qos1/#",
    "mqtt311": "qos1/#",
    "priority": "priority/#",
    "member1": "$share/group/shared/#",
    "member2": "$share/group/shared/#",
    "delayed": "delayed/#",
    "wills": "will/#",
    "host": "spBv1.0/plant/NDATA/#",
}


def session(gateway: Gateway, name: str, **options: Any) -> Client:
    return gateway.connect(name, version=4 if name == "mqtt311" else 5, **PERSISTENT, **options)


def resume(gateway: Gateway, name: str, **options: Any) -> Client:
    client = session(gateway, name, **options)
    assert client.connack.session_present, name
    return client


def subscribe_and_leave(client: Client, topic_filter: str) -> None:
    assert client.subscribe(topic_filter, qos=2) == [2]
    client.disconnect()


def put(client: Client, topic: str, payload: bytes, qos: int = 1, **options: Any) -> None:
    assert client.put(topic, payload, qos, **options).reason < 0x80, topic


def receive(client: Client, count: int) -> list[Got]:
    """Acknowledge exactly ``count`` messages."""
    messages = [client.take() for _ in range(count)]
    client.ping()
    client.expect_nothing()
    return messages


def assert_receives(client: Client, expected: list[bytes], ordered: bool = True) -> list[Got]:
    messages = receive(client, len(expected))
    arrange = list if ordered else sorted
    assert arrange(got.payload for got in messages) == arrange(expected), client.client_id
    return messages


def echo(client: Client, payload: bytes) -> Got:
    """Receive the client's own message. After a kill, an earlier QoS 1 message may be delivered again first."""
    put(client, "edited", payload)
    while (got := client.take()).payload != payload:
        pass
    return got


def payloads(*labels: str) -> list[bytes]:
    return [f"{label}-{number}".encode() for label in labels for number in range(COUNT)]


def birth(label: str) -> bytes:
    rebirth = spb_bytes.chunk(1, b"Node Control/Rebirth") + spb_bytes.number(4, 11) + spb_bytes.number(14, 0)
    return spb_bytes.nbirth(0, 0, 1_700_000_000_000, rebirth, spb_bytes.metric(label, alias=1))


def login(label: str) -> dict[str, Any]:
    return {"username": label, "password": b"correct horse"}


def fill(gateway: Gateway, label: str, first: bool = True) -> str:
    """Store a batch and return its API token. Stop the gateway right afterwards, because some messages are due in
    DELAY_S.
    """
    gateway.cli(f"user add {label} --role application --password-file password -c forebay.toml")
    token = json.loads(gateway.cli(f"token add {label} --json -c forebay.toml"))["token"]
    for name, topic_filter in FILTERS.items() if first else ():
        subscribe_and_leave(session(gateway, name), topic_filter)
    subscribe_and_leave(session(gateway, f"owned-{label}", **login(label)), f"qos1/{label}")
    # Each version rewrites the session and subscription rows that the previous one left.
    edited = session(gateway, "edited")
    assert edited.connack.session_present is not first
    edited.subscribe("edited", qos=1, identifier=sum(label.encode()))
    echo(edited, label.encode())
    edited.disconnect(expiry=86_400 + sum(label.encode()))

    publisher = gateway.connect("publisher")
    publisher.subscribe(f"spBv1.0/plant/NCMD/{label}")
    put(publisher, f"spBv1.0/plant/NBIRTH/{label}", birth(label), 0)
    for number, payload in enumerate(payloads(label)):
        put(publisher, f"spBv1.0/plant/NDATA/{label}", spb_bytes.data(number + 1, number), 0)
        put(publisher, f"qos1/{label}", payload, **PROPERTIES)
        put(publisher, "qos2/x", payload, 2)
        put(publisher, f"retained/{label}/{number}", payload, retain=True)
        for topic in ("priority/low", "priority/high", "shared/x", "uplink/x"):
            put(publisher, topic, payload)
    unacknowledged = resume(gateway, "qos2")
    unacknowledged.expect("PUBLISH")
    unacknowledged.drop()
    unreleased = session(gateway, f"unreleased-{label}")
    unreleased.publish("qos2/x", b"once", 2, pid=7)
    unreleased.expect("PUBREC", reason=0)

    gateway.connect(f"connected-{label}", will=("will/x", label.encode(), 1, False))
    will = ("will/x", label.encode(), 1, False, {"will_delay_interval": DELAY_S})
    session(gateway, f"gone-{label}", will=will).drop()
    for payload in payloads(label):
        put(publisher, f"$delayed/{DELAY_S}/delayed/x", payload)
    put(publisher, "$delayed/86400/tomorrow", b"x")
    return token


def verify(root: Path, folder: Path, tokens: dict[str, str], **process: Any) -> None:
    """Start the code in ``root`` and receive every batch. ``tokens`` maps the labels, oldest first, to their tokens."""
    address = tomllib.loads((folder / "forebay.toml").read_text())["uplink"][0]["addresses"][0]
    with Broker(folder / "remote", port=int(address.rpartition(":")[2])) as remote:
        cloud = Peer(TcpHost(remote), "cloud")
        subscribe_and_leave(cloud.connect("receiver", **PERSISTENT), "uplink/#")
        with Gateway(root, folder, web=True, **process) as gateway:
            _verify_queues(gateway, list(tokens))
            _verify_other_messages(gateway, list(tokens))
            assert_receives(cloud.connect("receiver", **PERSISTENT), payloads(*tokens))
            assert not any(gateway.peer.status()["drops"].values())
            _verify_access(gateway, tokens)
        cloud.close()


def _verify_queues(gateway: Gateway, labels: Sequence[str]) -> None:
    expected = payloads(*labels)
    for name in ("qos1", "application"):
        for got in assert_receives(resume(gateway, name), expected):
            assert (got.qos, got.props) == (1, PROPERTIES)
    for name in ("mqtt311", "member1"):
        assert_receives(resume(gateway, name), expected)
    receive(resume(gateway, "member2"), 0)
    topics = [got.topic for got in assert_receives(resume(gateway, "priority"), expected * 2)]
    assert topics == ["priority/high"] * len(expected) + ["priority/low"] * len(expected)

    for label in labels:
        put(resume(gateway, f"unreleased-{label}"), "qos2/x", b"once", 2, pid=7, dup=True)
    exactly_once = [payload for label in labels for payload in (*payloads(label), b"once")]
    assert {got.qos for got in assert_receives(resume(gateway, "qos2"), exactly_once)} == {2}

    assert echo(resume(gateway, "edited"), b"last").props["subscription_identifier"] == [sum(labels[-1].encode())]


def _verify_other_messages(gateway: Gateway, labels: Sequence[str]) -> None:
    reader = gateway.connect("reader")
    reader.subscribe("retained/#", qos=1)
    assert all(got.retain for got in assert_receives(reader, payloads(*labels), ordered=False))
    reader.subscribe("$sparkplug/certificates/#", qos=1)
    assert_receives(reader, [birth(label) for label in labels], ordered=False)
    assert_receives(resume(gateway, "host"), [spb_bytes.data(n + 1, n) for n in range(COUNT)] * len(labels))
    assert_receives(resume(gateway, "delayed"), payloads(*labels))
    assert_receives(resume(gateway, "wills"), [label.encode() for label in labels] * 2, ordered=False)
    wait_for(lambda: gateway.peer.status()["delayed"]["messages"] == len(labels), "only tomorrow's messages are left")


def _verify_access(gateway: Gateway, tokens: dict[str, str]) -> None:
    gateway.page.wait()
    for label, token in tokens.items():
        owner = resume(gateway, f"owned-{label}", **login(label))
        assert_receives(owner, payloads(label))
        assert owner.put("x").reason == 0x87, "the role application cannot publish"
        stranger = gateway.peer.open()
        stranger.send_connect("stranger", username=label, password=b"wrong")
        stranger.expect_refused(0x86, 0x87)
        assert (gateway.api(token, "status"), gateway.api(token, "reload")) == (200, 403)
