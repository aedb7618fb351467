"""An import from EMQX or TBMQ never grants more access than the original."""

import pytest

from gateway.broker.imports.table import ImportFileError
from gateway.manage.imports import emqx, environment, hocon, tbmq
from gateway.manage.imports.convert import convert


@pytest.mark.parametrize(
    ("text", "closed"),
    [
        ("authentication = [{mechanism = password_based}]", ["allow_anonymous"]),
        ("listeners.ssl.default.ssl_options.verify = verify_peer", ["allow_anonymous"]),
        ("authorization { no_match = deny }", ["acl"]),
        ("authorization { no_match = allow, sources = [{type = file}] }", ["acl"]),
        ("authentication = []\nauthorization { no_match = allow, sources = [ ] }", []),
        ('bridges.mqtt.up { server = "cloud:1883", enable = false }', []),
    ],
)
def test_emqx_access_controls_are_imported_as_restrictions(text: str, closed: list[str]) -> None:
    assert list(convert(emqx.EMQX, hocon.read(text, emqx.MAPS)).taken) == closed


@pytest.mark.parametrize(
    ("text", "closed"),
    [
        ("SECURITY_MQTT_BASIC_ENABLED=true", ["allow_anonymous", "acl"]),
        ("security:\n  mqtt:\n    ssl:\n      enabled: ${SECURITY_MQTT_SSL_ENABLED}", ["allow_anonymous", "acl"]),
        ("SECURITY_MQTT_BASIC_ENABLED=false", []),
    ],
)
def test_tbmq_access_controls_are_imported_as_restrictions(text: str, closed: list[str]) -> None:
    assert list(convert(tbmq.TBMQ, environment.read(text)).taken) == closed


@pytest.mark.parametrize("kind", ["bridges", "connectors"])
def test_emqx_bridge_configuration_stops_the_import(kind: str) -> None:
    with pytest.raises(ImportFileError, match=rf"line 1: {kind}\.mqtt\.up\.server: cannot be imported safely"):
        convert(emqx.EMQX, hocon.read(f'{kind}.mqtt.up.server = "cloud:1883"', emqx.MAPS))
