"""Converting an uplink's settings for the core."""

from pathlib import Path
from typing import Any

import pytest

from gateway.broker.services.uplink.connect import DialError
from gateway.broker.services.uplink.core_config import (
    client_id_of,
    login_of,
    refusal,
    rule_problem,
    status_topic_of,
    uplink_of,
)
from gateway.common.settings.groups.uplink import UplinkRow, parsed

OUT = {"direction": "out", "filter": "a/#", "remote_prefix": "site/", "qos": 2}


def row(**keys: Any) -> UplinkRow:
    return parsed({"name": "plant", "addresses": ["mqtt://h:1"], "rules": [OUT], **keys}, "")


def test_rules_and_limits_reach_the_core() -> None:
    found = uplink_of(
        row(
            max_bytes="1MiB",
            max_age="1h",
            when_full="drop_newest",
            max_rate=5,
            max_bytes_per_s=6,
            max_inflight=7,
            dead_letter="dead",
            retain=False,
        )
    )
    assert found.client_id == "$uplink/plant"
    assert [(rule.here, rule.there, rule.qos) for rule in found.rules] == [("a/#", "site/a/#", 2)]
    assert (found.max_bytes, found.max_age_s, found.max_rate, found.max_bytes_s) == (1 << 20, 3600, 5, 6)
    assert (found.window, found.dead_topic, found.retain) == (7, "dead", False)
    assert found.drop_newest
    assert not uplink_of(row()).drop_newest


def test_client_id_defaults_to_one_derived_from_the_gateway_id() -> None:
    assert client_id_of(row(), "abc") == "forebay-abc-plant"
    assert client_id_of(row(client_id="x"), "abc") == "x"


def test_login_uses_the_configured_status_and_heartbeat_topics() -> None:
    made = row(keep_alive="20s", session_expiry="1h", user="u", password="p", status_topics="both")
    login = login_of(made, made.addresses[0], "me")
    assert (login.uplink, login.remote, login.client_id, login.version) == ("plant", "h:1", "me", 5)
    assert (login.username, login.password, login.keep_alive_s, login.session_expiry_s) == ("u", b"p", 20, 3600)
    assert login.status_topic == "$SYS/broker/connection/me/state"
    assert login.beat_topic == "forebay/heartbeat/me"
    made = row(status_topics="local", heartbeat=0, version="3.1.1")
    login = login_of(made, made.addresses[0], "me")
    assert (login.version, login.status_topic, login.beat_topic, login.username) == (4, "", "", None)
    assert status_topic_of(made, "me") == "$SYS/broker/connection/me/state"
    made = row(heartbeat_topic="h", status_topic="s")
    login = login_of(made, made.addresses[0], "me")
    assert (login.status_topic, login.beat_topic) == ("s", "h")


def test_a_password_file_is_read_each_time(tmp_path: Path) -> None:
    path = tmp_path / "secret"
    made = row(user="u", password_file=str(path))
    with pytest.raises(DialError, match="secret: No such file") as caught:
        login_of(made, made.addresses[0], "me")
    assert caught.value.refused
    for text, expected in ((b"one\r\nrest", b"one"), (b"two", b"two")):
        path.write_bytes(text)
        assert login_of(made, made.addresses[0], "me").password == expected


def test_connack_refusals_are_described() -> None:
    assert refusal(0x87, 5) == ("not authorized (0x87): check the user name and password", True)
    assert not refusal(0x88, 5)[1]
    assert refusal(5, 4) == ("not authorized (return code 5): check the user name and password", True)
    assert not refusal(3, 4)[1]
    assert refusal(77, 4) == ("unknown reason (return code 77)", False)


def login_with(**keys: object):  # type: ignore[no-untyped-def]
    table = {"name": "u", "addresses": ["mqtts://hub.example"], "rules": [{"direction": "out", "filter": "#"}]}
    made = parsed(table | keys, "")
    return login_of(made, made.addresses[0], "gw1")


def test_azure_iot_hub_preset_supplies_a_default_user_name() -> None:
    assert login_with(preset="azure-iot-hub", client_id="gw1").username == "hub.example/gw1/?api-version=2021-04-12"
    assert login_with(preset="azure-iot-hub", client_id="gw1", user="mine").username == "mine"


def test_a_clean_session_does_not_outlast_the_connection() -> None:
    made = login_with(clean_session=True)
    assert (made.clean, made.session_expiry_s) == (True, 0)


def test_limits_of_the_remote_broker_reach_the_core():
    found = uplink_of(
        row(max_qos=1, max_payload=4096, ack_timeout="7s", max_topic_size=99, queue_qos0=True, trust_timestamp=True)
    )
    assert (found.max_qos, found.max_payload, found.ack_timeout_ms, found.topic_limits[:2]) == (1, 4096, 7000, (0, 99))
    assert (found.queue_qos0, found.trusts_time, found.paces_live) == (True, True, False)
    assert [uplink_of(row(dead_letter=value)).dead_queue for value in (True, False, "dead")] == [True, False, False]


@pytest.mark.parametrize(
    ("version", "direction", "asked", "bridge"),
    [
        ("3.1.1", "in", True, True),
        ("5", "in", True, False),
        ("3.1.1", "out", True, False),
        ("3.1.1", "in", False, False),
    ],
)
def test_bridge_flag_is_only_for_incoming_rules_on_mqtt_311(version, direction, asked, bridge):
    login = login_with(version=version, try_private=asked, rules=[{"direction": direction, "filter": "a"}])
    assert (login.bridge, login.records_first) == (bridge, True)


@pytest.mark.parametrize(("direction", "levels", "is_refused"), [("out", 1, True), ("out", 2, False), ("in", 1, False)])
def test_rule_is_a_problem_if_even_its_shortest_remote_topic_is_too_deep(direction, levels, is_refused):
    assert bool(rule_problem(row(rules=[OUT | {"direction": direction}], max_topic_levels=levels))) == is_refused


@pytest.mark.parametrize(("own", "bag"), [("", "topic=a%2Fb%20%26%20c"), ("k=v&t=", "k=v&t=a%2Fb%20%26%20c")])
def test_iot_hub_gets_the_topic_as_an_encoded_property(own: str, bag: str) -> None:
    prefix = "devices/gw/messages/events/"
    rules = [OUT | {"remote_prefix": prefix + own, "qos": 1}]
    (rule,) = uplink_of(row(preset="azure-iot-hub", client_id="gw", rules=rules)).rules
    assert rule.remote_name("a/b & c") == prefix + bag
