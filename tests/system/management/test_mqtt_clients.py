"""MQTT client commands with ``--gateway`` find the gateway's current TLS listener."""

import dataclasses

from gateway.cli.common import logins
from tests.support.process.command import Forebay
from tests.support.process.harness import free_port
from tests.support.process.managed_gateway import PASSWORD, managed

SECRET = PASSWORD.encode()
PUB = ("--gateway", "gw", "pub", "line/1", "21.5", "--user", "admin", "--password-file", "-")


def test_mqtt_port_is_fetched_from_the_gateway_or_else_from_the_saved_login(forebay: Forebay) -> None:
    with managed(with_root_service=False) as gateway:
        assert forebay(*gateway.login("gw", "--setup-code", gateway.code), stdin=SECRET).code == 0
        saved = logins.load("gw")

        logins.save(dataclasses.replace(saved, mqtt_port=free_port()))  # the listener has moved since the login
        assert forebay(*PUB, stdin=SECRET) == (0, "", "")

        logins.save(dataclasses.replace(saved, port=free_port()))  # the management API is down
        code, _, err = forebay(*PUB, stdin=SECRET)
        assert code == 0 and err.count(f"port of the saved login, {gateway.mqtts}") == 1

        logins.save(saved)
        assert forebay("--gateway", "gw", "config", "unset", "listeners.tls").code == 0
        code, _, err = forebay(*PUB, stdin=SECRET)
        assert code == 2 and "gw has no MQTT TLS listener" in err
        assert forebay(*PUB, "--port", str(gateway.mqtts), stdin=SECRET) == (0, "", "")  # open until a restart
        assert "(dynamic)" in forebay("--gateway", "gw", "pub", "--help").out
