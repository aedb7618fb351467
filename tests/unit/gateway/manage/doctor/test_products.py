"""Identifying a product by its client id."""

import pytest

from gateway.common.settings.products import PRODUCTS
from gateway.manage.doctor.products import QOS, is_generated, product_of, stem


@pytest.mark.parametrize(
    ("client_id", "product", "made_up"),
    [
        ("Telegraf-Consumer-aB3dE", "telegraf", True),
        ("telegraf-line1", "telegraf", False),
        ("nodered21a426d05b02899f", "node-red", True),
        ("nodered_0123456789abcdef", "node-red", True),
        ("nodered_line1", "node-red", False),
        ("mqttjs_0a1b2c3d", "mqtt.js", True),
        ("mosq-2Ab3Cd4Ef5Gh6Ij7Kl", "mosquitto", True),
        ("forebay-0123456789abcdef", "forebay", True),
        ("benthos-1", "redpanda", False),
        ("historian", "other", False),
    ],
)
def test_product_is_identified_by_its_client_id(client_id: str, product: str, made_up: bool) -> None:
    assert (product_of(client_id).name, is_generated(client_id)) == (product, made_up)


def test_declared_product_overrides_the_one_inferred_from_the_client_id() -> None:
    assert product_of("nodered_x", "factry").word(QOS) == "QoS = 1"
    assert product_of("x", "other").word(QOS) == "QoS = 1"
    for name in PRODUCTS:
        assert product_of("x", name).name == name


@pytest.mark.parametrize(
    ("client_id", "root"),
    [
        ("agent-7f3a9c21", "agent"),
        ("agent_00000042", "agent"),
        ("collector", ""),
        ("line1", ""),
        ("4711abcd", ""),
        ("a--7f3a9c21", "a-"),
        ("a é7f3a9c21", "a é"),
        ("-7f3a9c21", ""),
        ("agent-abcdefgh", ""),
        ("", ""),
    ],
)
def test_random_id_suffix_is_detected(client_id: str, root: str) -> None:
    assert stem(client_id) == root


@pytest.mark.parametrize("client_id", ["a" * 65_535, "1-" * 32_767, "-" * 65_535])
def test_id_suffix_detection_is_fast_for_very_long_ids(client_id: str) -> None:
    """A backtracking pattern would take hours for a thousand such ids."""
    assert {stem(client_id) for _ in range(1000)} == {""}
