"""A real mosquitto with users, an ACL, TLS, retained messages and an offline queue, and the clients that check a
gateway which has replaced it.
"""

import ssl
import time
from pathlib import Path

from gateway.common.auth.ca import Authority
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.mosquitto_files import hashed
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Server, beside_env, free_port

USERS = ("plc", "historian", "guest")
ACL = "user plc\ntopic write #\nuser historian\ntopic read line/#\nuser guest\ntopic read line/state\n"
BACKLOG = [b"%d" % number + bytes(1000) for number in range(200)]


class _Mosquitto(Server):
    def command(self) -> list[str]:
        return ["mosquitto", "-c", str(self.data_dir / "mosquitto.conf")]


def _connect(port: int, user: str, **more: object) -> Wire:
    return Wire.connect(port, f"{user}-1", **{"username": user, "password": f"old {user}", "timeout": 300, **more})


def run_mosquitto(folder: Path, listener: str, tls_listener: str) -> Path:
    """Fill a mosquitto on loopback and stop it. Return its configuration file, with these listeners instead."""
    folder.mkdir()
    authority = Authority(folder / "ca", time.time_ns() // 1_000_000)
    authority.create("Plant")
    certificate, key = authority.issue("broker", server=True, hosts=["broker.plant.example"])
    (folder / "users").write_text("".join(f"{name}:{hashed(f'old {name}')}\n" for name in USERS))
    (folder / "acl").write_text(ACL)
    conf, port = folder / "mosquitto.conf", free_port()
    head = f"user root\npersistence true\npersistence_location {folder}/\nset_tcp_nodelay true\n"
    head += f"password_file {folder}/users\nacl_file {folder}/acl\n"
    conf.write_text(f"{head}listener {port} 127.0.0.1\n")
    with _Mosquitto(folder, port, beside_env()) as mosquitto:
        with _connect(port, "historian", clean=False) as historian:
            historian.subscribe("line/data", qos=1)
        with _connect(port, "plc") as plc:
            plc.publish_done("line/state", b"on", retain=True)
            plc.publish_done("line/recipe", b"secret", retain=True)
            for payload in BACKLOG:
                plc.publish_done("line/data", payload)
        assert mosquitto.sigterm() == 0
    conf.write_text(f"{head}listener {listener}\nlistener {tls_listener}\ncertfile {certificate}\nkeyfile {key}\n")
    return conf


def check_clients(folder: Path, port: int, tls_port: int) -> None:
    """Assert that mosquitto's clients get everything, and nothing more, with their old passwords and CA."""
    context = ssl.create_default_context(cafile=folder / "ca/ca.crt")
    context.check_hostname = False  # the address is a forwarded port
    for wrong in ({"password": "wrong", "code": 4}, {"username": None, "password": None, "code": 5}):
        _connect(port, "plc", **wrong).close()
    with _connect(tls_port, "plc", tls=context) as plc:
        plc.publish_done("line/data", b"after")
    with _connect(port, "historian", clean=False, present=1) as historian:
        assert [packet["payload"] for packet in historian.take(len(BACKLOG) + 1)] == [*BACKLOG, b"after"]
    with _connect(port, "guest") as guest:
        guest.subscribe("#")
        guest.expect(mqtt.PUBLISH, topic="line/state", payload=b"on", retain=1)
        guest.expect_nothing()
