"""Mutated input for the parsers of foreign files: each returns a result or raises its own error."""

import contextlib
import os
import random
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from gateway.broker.core.router import Router
from gateway.broker.features.builtin import FEATURES
from gateway.broker.features.import_port import ImportPort
from gateway.broker.imports import mosquitto_db
from gateway.broker.imports.mosquitto_state import StateCopy
from gateway.broker.imports.table import ImportFileError
from gateway.common.auth.ca import Authority
from gateway.common.base.limits import Limits
from gateway.common.settings import earlier_toml
from gateway.common.settings.table import Settings
from gateway.common.system.clock import read_clocks
from gateway.common.util import certificate_files, pem, toml_file
from gateway.common.util.text import TextError, decode
from gateway.manage.imports import emqx, environment, hocon, mosquitto, tbmq
from gateway.manage.imports.convert import convert
from tests.support.mqtt.mosquitto_db import sample
from tests.support.mqtt.mosquitto_files import hashed

SEED = os.environ.get("FOREBAY_SEED", "1")
ROUNDS = int(os.environ.get("FOREBAY_MUTATIONS", "300"))
PIECES = (
    b"\0",
    b"\xff\xff",
    b"\x80",
    b"\n",
    b" ",
    b"#",
    b'"',
    b"{",
    b"[",
    b"\\",
    b"%u",
    b"-1",
    b"9" * 30,
    "é²".encode(),
)
CONF = b"""per_listener_settings true
persistence true
max_keepalive 60
persistent_client_expiration 2d
listener 1883 127.0.0.1
allow_anonymous true
acl_file acl
listener 8883
certfile a
keyfile b
password_file users
connection up
address cloud:8883
topic line/# both 1 "" site/
"""
ACL = b"topic read $SYS/#\nuser ann\ntopic write line/+/data\ntopic deny line/secret\npattern deny own/%u/#\n"
EMQX = b'mqtt { max_inflight = 64, idle_timeout = 15s\n mqueue_priorities { "a/b" = 3 } }\nauthentication = [{a = "b"}]'
TBMQ = b'mqtt:\n  max-in-flight-msgs: "${MQTT_MAX_IN_FLIGHT_MSGS:500}"\n  client-session-expiry: {ttl: 60}\n'
TOML = 'listen = ["a:1"]\ndata_dir = “C:\\data”\n[[acl]]\nallow = True # why\ntopic = """x"""\n'.encode()


def mutations(data: bytes) -> Iterator[bytes]:
    rng = random.Random(SEED)
    for _ in range(ROUNDS):
        changed = bytearray(data)
        for _ in range(rng.choice((1, 1, 2, 5))):
            at, start = rng.randrange(len(changed) + 1), rng.randrange(len(data))
            piece = rng.choice(
                (rng.randbytes(1), bytes([rng.randrange(4)]), rng.choice(PIECES), data[start:][:20], b"")
            )
            changed[at : at + rng.choice((len(piece), len(piece), 0, 7))] = piece
        yield bytes(changed[: rng.randrange(len(data))] if rng.random() < 0.05 else changed)


def survives(data: bytes, parse: Callable[[bytes], object]) -> None:
    parse(data)
    for changed in mutations(data):
        try:
            with contextlib.suppress(ImportFileError, TextError, pem.PemError):
                parse(changed)
        except Exception as error:
            raise AssertionError(changed) from error


@pytest.mark.parametrize("version", [3, 4, 5, 6])
def test_a_mosquitto_database_that_parses_can_also_be_imported(version: int) -> None:
    settings = Settings()

    def load(data: bytes) -> None:
        database, router = mosquitto_db.parse(data), Router(Limits(), None, 1, 1, FEATURES)
        StateCopy(database, router.port(ImportPort).at(1), settings, router.core.limits, 1, 1 << 30, lambda: None).run()
        router.take_batch(1)

    survives(sample(version), load)


def test_mutated_mosquitto_conf_and_acl_files_are_parsed_or_refused(tmp_path: Path) -> None:
    (tmp_path / "users").write_text(f"ann:{hashed('x')}\n")

    def load(conf: bytes, acl: bytes) -> None:
        (tmp_path / "acl").write_bytes(acl)
        list(mosquitto.convert(decode(conf), tmp_path).toml())

    survives(CONF, lambda conf: load(conf, ACL))
    survives(ACL, lambda acl: load(CONF, acl))


def test_mutated_emqx_tbmq_and_toml_files_are_parsed_or_refused() -> None:
    survives(EMQX, lambda data: convert(emqx.EMQX, hocon.read(decode(data), emqx.MAPS)))
    survives(TBMQ, lambda data: convert(tbmq.TBMQ, environment.read(decode(data))))
    survives(TOML, lambda data: toml_file.load(earlier_toml.brought_forward(data)))


def test_mutated_certificate_files_are_parsed_or_refused(tmp_path: Path) -> None:
    authority = Authority(tmp_path, read_clocks().wall_ms)
    authority.create("plant")
    text = b"".join(path.read_bytes() for path in (*authority.issue("gateway", server=True), authority.revocations))
    bundle = certificate_files.parse(text)
    for data in (text, bundle.certificates[0].der, bundle.crls[0].der):
        survives(data, certificate_files.normalized)
