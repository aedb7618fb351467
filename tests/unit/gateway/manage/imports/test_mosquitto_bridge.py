"""Conversion of a mosquitto ``connection`` section to an uplink."""

import socket

import pytest

from gateway.broker.imports.table import ImportFileError
from gateway.manage.imports.mosquitto_bridge import Bridge
from gateway.manage.imports.mosquitto_file import Line


def bridge(*lines: str) -> Bridge:
    made = Bridge(Line("line 1", "connection", "to the cloud"))
    for number, text in enumerate(lines, 2):
        key, _, value = text.partition(" ")
        assert made.take(Line(f"line {number}", key, value))
    return made


def test_addresses_rules_and_remote_options_are_converted() -> None:
    made = bridge(
        "address a:1 b",
        "topic x/# out 2 local/ remote/",
        "keepalive_interval 0",
        "bridge_protocol_version mqttv50",
        "bridge_alpn mqtt",
        "bridge_outgoing_retain false",
        "notifications false",
    )
    assert made.row() == {
        "name": "to-the-cloud",
        "addresses": ["mqtt://a:1", "mqtt://b"],
        "rules": [
            {"direction": "out", "filter": "x/#", "qos": 2, "local_prefix": "local/", "remote_prefix": "remote/"}
        ],
        "version": "5",
        "client_id": f"{socket.gethostname()}.to the cloud",
        "heartbeat": 0,
        "keep_alive": 1,
        "alpn": ["mqtt"],
        "retain": False,
        "status_topics": "off",
    }
    assert made.remarks == []


def test_remapped_single_topic_must_keep_its_last_level() -> None:
    made = bridge("address a", 'topic "" out 1 x/t y/z/t')
    assert made.row()["rules"] == [
        {"direction": "out", "filter": "t", "qos": 1, "local_prefix": "x/", "remote_prefix": "y/z/"}
    ]
    with pytest.raises(ImportFileError, match=r"line 3: topic: .* an unrelated remote name"):
        bridge("address a", 'topic "" out 1 x/t y/u')


def test_bridge_stays_on_mqtt_311_unless_a_topic_is_bidirectional() -> None:
    assert bridge("address a", "topic t out 1").row()["version"] == "3.1.1"
    both = bridge("address a", "topic t both 1")
    assert both.row()["version"] == "5"
    assert len(both.remarks) == 1


def test_non_bridge_keys_are_skipped_and_invalid_values_refused() -> None:
    made = bridge("address a")
    assert not made.take(Line("line 3", "max_packet_size", "1"))
    for key, value in (("topic", "a out 3"), ("topic", ""), ("bridge_protocol_version", "6"), ("notifications", "x")):
        with pytest.raises(ImportFileError, match=f"line 3: {key}"):
            made.take(Line("line 3", key, value))


@pytest.mark.parametrize("insecure", [False, True])
def test_later_lines_do_not_turn_tls_off(insecure):
    row = bridge(
        "address ::1:8883 # main",
        "address [::1]:2",
        "topic #",
        "bridge_capath /etc/ssl/certs/",
        "bridge_tls_use_os_certs false",
        "remote_clientid edge",
        "cleansession true",
        f"bridge_insecure {insecure}",
        "bridge_tls_version tlsv1.3",
    ).row()
    assert row["addresses"] == ["mqtts://[::1]:8883", "mqtts://[::1]:2"]
    assert row["rules"] == [{"direction": "out", "filter": "#", "qos": 1}]
    assert (row["client_id"], row["clean_session"], row["verify_name"], row["tls_min_version"]) == (
        "edge",
        True,
        not insecure,
        "1.3",
    )


def test_single_topic_without_levels_gets_no_prefix_and_tls_1_2_stays_allowed():
    row = bridge("address a", 'topic "" out 1 t t', "bridge_tls_use_os_certs true", "bridge_tls_version tlsv1.2").row()
    assert (row["rules"], row["tls_min_version"]) == ([{"direction": "out", "filter": "t", "qos": 1}], "1.2")
