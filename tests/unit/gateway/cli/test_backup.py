"""``forebay backup`` and ``restore``, against a running gateway."""

import json
import threading
from pathlib import Path

import pytest

from gateway.broker.store.db.migrations import create
from gateway.broker_access import backup as store
from gateway.cli import backup as command
from gateway.cli.common import logins
from gateway.cli.common.remote import Remote, UnauthorizedError
from gateway.common.auth.ca import Authority
from gateway.common.auth.tokens import Holder, Tokens
from gateway.common.errors import NoBrokerError
from gateway.common.installation.slots import TRIAL
from gateway.common.settings import kinds
from gateway.common.settings.groups.uplink import FIELDS
from gateway.common.settings.kinds import FilePath
from gateway.common.settings.table import TABLE
from gateway.manage.operation import Download
from gateway.manage.operations import backups
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay
from tests.support.process.harness import Broker
from tests.unit.gateway.cli.scripted import Scripted

pytestmark = pytest.mark.slow

PADDING = 20_000  # so that the copy takes many steps, with commits between them
RETAINED = 100


def answered(wire: Wire) -> bytes | None:
    """Receive and acknowledge the next packet; return its payload, or None for a PUBREL."""
    packet = wire.recv_packet()
    if packet.type == mqtt.PUBREL:
        wire.pubcomp(packet["pid"])
        return None
    assert packet.type == mqtt.PUBLISH, packet
    (wire.pubrec if packet["qos"] == 2 else wire.puback)(packet["pid"])
    payload: bytes = packet["payload"]
    return payload


def waiting(port: int, client_id: str) -> list[int]:
    """Return the message numbers that are queued for a persistent session."""
    with Wire.connect(port, client_id, clean=False, present=1) as wire:
        with Wire.connect(port, "last") as last:
            last.publish_done("t/end", b"end", qos=2)
        found: list[bytes] = []
        while not found or found[-1] != b"end":
            if (payload := answered(wire)) is not None:
                found.append(payload)
    return [number(payload) for payload in found[:-1]]


def number(payload: bytes) -> int:
    return int(payload.partition(b" ")[0])


@pytest.mark.usefixtures("gateway_folder")
def test_backup_under_load_has_every_earlier_acknowledged_message(forebay: Forebay, tmp_path: Path) -> None:
    data, target = ("--data-dir", str(tmp_path / "data")), str(tmp_path / "backup")
    acknowledged, stop = [0], threading.Event()
    read: list[int] = []
    with Broker(tmp_path / "data") as broker, Wire.connect(broker.port, "reader", clean=False) as reader:
        reader.subscribe("t/#", qos=2)
        for client_id, filter in (("collector", "t/#"), ("patient", "later")):
            with Wire.connect(broker.port, client_id, clean=False) as wire:
                wire.subscribe(filter, qos=2)

        def load() -> None:
            """Every other one at QoS 2, the first are retained as well; the reader is far behind, but goes on."""
            with Wire.connect(broker.port, "machine") as machine:
                while not stop.is_set():
                    n = acknowledged[0]
                    payload = b"%d " % n + bytes(PADDING)
                    machine.publish_done(f"t/{n}", payload, qos=1 + n % 2, retain=n < RETAINED)
                    acknowledged[0] += 1
                    if n % 10 == 0 and (taken := answered(reader)) is not None:
                        read.append(number(taken))

        machine = threading.Thread(target=load)
        machine.start()
        while acknowledged[0] < 200 and machine.is_alive():
            stop.wait(0.01)
        with Wire.connect(broker.port, "planner") as planner:
            planner.publish_done("$delayed/5/later", b"delayed", qos=1)
        before = acknowledged[0]
        result = forebay("backup", target, *data, "--json")
        read_then, after = set(read), acknowledged[0]
        stop.set()
        machine.join()
    assert result.code == 0, result.err
    assert after > before, "it served meanwhile"
    assert next(iter(json.loads(result.out)["members"])) == "forebay.db"
    assert forebay("backup", target, "--verify").out.startswith(f"{target}: valid")
    new = ("--data-dir", str(tmp_path / "new"))
    assert forebay("restore", target, *new, "--data-only").code == 0
    with Broker(tmp_path / "new") as broker:
        with Wire.connect(broker.port, "anybody") as wire:
            wire.subscribe("t/#", qos=1)
            assert {number(packet["payload"]) for packet in wire.take(RETAINED)} == set(range(RETAINED))
        numbers = sorted(waiting(broker.port, "collector"))
        assert numbers == list(range(len(numbers))), "each once"
        assert before <= len(numbers) <= after + 1
        assert not set(range(before)) - read_then - set(waiting(broker.port, "reader"))
        with Wire.connect(broker.port, "patient", clean=False, present=1) as wire:
            assert [packet["payload"] for packet in wire.take(1)] == [b"delayed"]


def test_refused_backup_or_restore_gives_a_one_line_error(forebay: Forebay, tmp_path: Path) -> None:
    data = ("--data-dir", str(tmp_path / "data"))
    target = tmp_path / "backup"
    assert forebay("backup", str(target), *data).code == 1
    with Broker(tmp_path / "data"):
        assert forebay("backup", str(target), *data).code == 0
        code, _, err = forebay("restore", str(target), *data, "--replace")
        assert code == 1 and "in use by another broker" in err and err.count("\n") == 1
    code, _, err = forebay("restore", str(target), *data)
    assert code == 1 and "--replace" in err and err.count("\n") == 1
    code, _, err = forebay("backup", str(tmp_path / "data" / "forebay.db"), *data)
    assert code == 1 and "not a backup" in err and err.count("\n") == 1
    target.write_bytes(target.read_bytes()[:5000])
    code, _, err = forebay("restore", str(target), *data, "--replace")
    assert code == 1 and str(target) in err and err.count("\n") == 1


@pytest.mark.usefixtures("gateway_folder")
def test_compressed_backup_is_not_restored_during_an_unconfirmed_update(
    forebay: Forebay, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    target, fresh = str(tmp_path / "backup"), tmp_path / "fresh"
    with Broker(tmp_path / "data") as broker, Wire.connect(broker.port, "stored", clean=False):
        assert forebay("backup", target, "--data-dir", str(broker.data_dir)).code == 0
    monkeypatch.setattr(command, "_ROOT", tmp_path)
    (tmp_path / "run").mkdir()
    (tmp_path / TRIAL).touch()
    code, _, err = forebay("restore", target, "--data-only", "--data-dir", str(fresh))
    assert code == 1 and "not confirmed yet" in err and not fresh.exists()
    (tmp_path / TRIAL).unlink()
    assert forebay("restore", target, "--data-only", "--data-dir", str(fresh)).code == 0


def test_a_backup_of_a_newer_version_is_refused_and_changes_nothing(
    forebay: Forebay, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    data, target = tmp_path / "data", str(tmp_path / "backup")
    create(data / "forebay.db")
    assert forebay("backup", target, "--data-dir", str(data)).code == 0
    monkeypatch.setattr(store, "SCHEMA", 2)
    before = {path: path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()}
    for words in (
        ("restore", target, "--replace"),
        ("restore", target, "--data-dir", "new"),
        ("backup", target, "--verify"),
    ):
        code, out, err = forebay(*words)
        assert (code, out, err.count("\n")) == (2, "", 1) and "written by a newer version" in err
    assert {path: path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()} == before
    assert not (tmp_path / "new").exists()


def test_backup_includes_every_file_that_the_settings_refer_to(forebay: Forebay, tmp_path: Path) -> None:
    """Future file settings are covered too, since the test finds them in the settings table by their type."""
    keys = [name for name, entry in TABLE.items() if isinstance(entry.kind, FilePath)]
    keys = [name for name in keys if name not in ("data_dir", "listeners.unix", "import.mosquitto_db")]
    of_uplink = [name for name, field in FIELDS.items() if isinstance(field.kind, FilePath)]
    assert len(keys) > 8 and len(of_uplink) > 3
    data, config = tmp_path / "data", tmp_path / "forebay.toml"
    create(data / "forebay.db")
    lines = [f'data_dir = "{data}"', *(f'{name} = "{tmp_path / "etc" / name}"' for name in keys)]
    lines += ["[[uplink]]", 'name = "far"', 'addresses = ["mqtts://far.example"]', 'user = "gateway"']
    lines += ['proxy = "http://proxy.example:3128"', 'proxy_user = "gateway"']
    lines += ['rules = [{ direction = "out", filter = "#" }]']
    lines += [f'{name} = "{tmp_path / "etc" / "uplink" / name}"' for name in of_uplink]
    config.write_text("\n".join(lines))
    paths = [tmp_path / "etc" / name for name in keys] + [tmp_path / "etc" / "uplink" / name for name in of_uplink]
    paths += [data / name for name in ("access.toml", "tokens", "uplinks.json", "engine-identity", "profiles/own.toml")]
    for path in paths:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"planted in {path}")
    contents = {path: path.read_bytes() for path in (*paths, config)}
    shown = forebay("backup", "backup", "-c", str(config), "--json")
    assert shown.code == 0 and "planted" not in shown.out + shown.err
    for lost in (data, tmp_path / "etc", config):
        lost.rename(f"{lost}.lost")
    result = forebay("restore", "backup")
    assert result.code == 0 and "planted" not in result.out, result.err
    assert {path: path.read_bytes() for path in contents} == contents
    assert (data / "forebay.db").exists(), "where the settings in the backup look for it"


def test_backup_reports_a_missing_file_and_fails_on_an_unreadable_one(
    forebay: Forebay, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    data = tmp_path / "data"
    create(data / "forebay.db")
    lines = [f'data_dir = "{data}"', 'password_file = "secrets/users"', f'tls.crl = "{tmp_path / "revoked"}"']
    lines += [f'tls.client_ca = "{data / "forebay.db"}"', f'listeners.unix = "{data / "mqtt.sock"}"']
    (tmp_path / "forebay.toml").write_text("\n".join(lines))
    (tmp_path / "secrets").mkdir()
    (tmp_path / "secrets" / "users").touch()
    assert forebay("backup", "backup", "-c", "forebay.toml").err.splitlines() == [
        f"forebay: {tmp_path / 'revoked'}: skipped: the settings name it, but there is no such file"
    ]
    monkeypatch.chdir(data)
    result = forebay("backup", "../backup", "-c", "../forebay.toml")
    assert (
        result.code == 0
        and f"secrets/users: skipped: the settings name it, but there is no such file relative to {data}" in result.err
    )
    (data / "profiles").symlink_to(data / "profiles")  # not even root can read that
    code, _, err = forebay("backup", "../backup", "-c", str(tmp_path / "forebay.toml"))
    assert code == 1 and err.splitlines()[-1].startswith(f"forebay: {data / 'profiles'}: ")


@pytest.mark.parametrize("unit", [True, False], ids=["by the timer", "by root"])
def test_systemd_credentials_are_restored_to_their_original_paths(
    forebay: Forebay, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, unit: bool
) -> None:
    keys, copies = tmp_path / "credentials", tmp_path / "run"
    for path in (keys / "tls.key", copies / "keys_tls.key"):
        path.parent.mkdir()
        path.write_text("key")
    monkeypatch.setattr(kinds, "KEYS", keys)
    if unit:
        monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(copies))
        (keys / "tls.key").unlink()  # the unit's user cannot read it
    create(tmp_path / "data" / "forebay.db")
    (tmp_path / "forebay.toml").write_text(f'data_dir = "data"\ntls.key = "{keys / "tls.key"}"\n')
    assert forebay("backup", "backup", "-c", "forebay.toml").code == 0
    monkeypatch.delenv("CREDENTIALS_DIRECTORY", raising=False)
    for lost in (keys, copies):
        lost.rename(f"{lost}.lost")
    assert forebay("restore", "backup", "--replace").code == 0
    assert (keys / "tls.key").read_text() == "key"
    assert not copies.exists()


def test_backup_includes_settings_and_users(forebay: Forebay, tmp_path: Path) -> None:
    config = tmp_path / "forebay.toml"
    config.write_text(f'data_dir = "{tmp_path / "data"}"\n')
    add = ("user", "add", "someone", "--role", "device", "-c", str(config), "--password-file", "-")
    assert forebay(*add, stdin=b"secret\n").code == 0
    assert forebay("cert", "init", "-c", str(config)).code == 0
    key = (tmp_path / "data" / "ca" / "ca.key").read_bytes()
    token = forebay("token", "add", "someone", "-c", str(config)).out.strip()
    own = '{"id": "abc123", "paused": ["far"]}'
    (tmp_path / "data" / "uplinks.json").write_text(own)
    with Broker(tmp_path / "data"):
        pass
    assert forebay("backup", str(tmp_path / "backup"), "-c", str(config)).code == 0
    shown = forebay("backup", str(tmp_path / "backup"), "--verify", "--json").out
    assert "secret" not in shown and "argon2" not in shown and "PRIVATE" not in shown and token not in shown
    config.unlink()
    (tmp_path / "data" / "access.toml").unlink()
    for gone in ("ca/ca.key", "tokens", "uplinks.json"):
        (tmp_path / "data" / gone).unlink()
    assert (
        forebay("restore", str(tmp_path / "backup"), "-c", str(config), "--data-dir", str(tmp_path / "data")).code == 1
    )
    assert not config.exists(), "all of it or nothing"
    result = forebay("restore", str(tmp_path / "backup"), "--data-dir", str(tmp_path / "data"), "--replace")
    assert result.code == 0, result.err
    assert f"{config}: restored" in result.out
    assert forebay("user", "list", "-c", str(config)).out == "someone (device)\n"
    assert (tmp_path / "data" / "ca" / "ca.key").read_bytes() == key
    assert Tokens(tmp_path / "data" / "tokens").holder(token) == Holder("someone", "read-only")
    assert (tmp_path / "data" / "uplinks.json").read_text() == own, "brokers know this gateway by its id"


def test_remote_restore_stops_polling_once_its_token_becomes_invalid(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    polls = []

    def call(self: Remote, operation: object, *arguments: object) -> dict[str, str]:
        if operation is backups.restore:
            return {"id": "1"}
        polls.append(operation)
        raise UnauthorizedError("the token is unknown or was revoked")

    for name in ("ca.crt", "gw.backup"):
        (tmp_path / name).write_bytes(b"same CA")
    monkeypatch.setattr(Remote, "call", call)
    monkeypatch.setattr(logins, "names", list)
    monkeypatch.setattr(command, "_ca_in", Path.read_bytes)
    monkeypatch.setattr(command, "_foreign_ca_in", lambda file: b"")
    monkeypatch.setattr(command, "_RESTORE_S", 5)
    command._restore_remote(
        Remote("127.0.0.1", 1, "Bearer x", tmp_path / "ca.crt"), tmp_path / "gw.backup", False, False
    )
    assert "run forebay login" in capsys.readouterr().out
    assert len(polls) == 1  # five would block this address


@pytest.mark.parametrize("issuer", ["data", "plant"])
def test_remote_restore_recognises_the_certificate_of_the_backup(tmp_path, monkeypatch, capfd, forebay, issuer) -> None:
    for name in ("data", "plant"):
        Authority(tmp_path / name / "ca", 1_800_000_000_000).create(name)
    authority = Authority(tmp_path / issuer / "ca", 1_800_000_000_000)
    certificate, key = authority.issue("broker", server=True, hosts=["broker.plant.example"])
    config, file = tmp_path / "forebay.toml", tmp_path / "gw.backup"
    config.write_text(f'data_dir = "{tmp_path}/data"\ntls.cert = "{certificate}"\ntls.key = "{key}"\n')
    create(tmp_path / "data/forebay.db")
    assert forebay("backup", str(file), "-c", str(config)).code == 0

    def call(self: Remote, operation: object, *arguments: object) -> dict[str, str]:
        if operation is backups.restore:
            return {"id": "1"}
        if self.checks_name or self.ca.read_bytes() != authority.certificate.read_bytes():
            raise NoBrokerError("certificate verify failed")
        assert not self.authorization
        raise UnauthorizedError("log in")

    monkeypatch.setattr(Remote, "call", call)
    monkeypatch.setattr(logins, "names", list)
    monkeypatch.setattr(command, "first_reachable", lambda found, _, attempt: found[-1] if attempt(found[-1]) else None)
    command._restore_remote(Remote("127.0.0.1", 1, "Bearer x"), file, False, False)
    assert "run forebay login" in capfd.readouterr().out


def test_backup_of_a_discovered_gateway_does_not_miss_its_working_directory(forebay: Forebay, tmp_path: Path) -> None:
    with Broker(tmp_path / "data"):
        code, _, err = forebay("backup", "one.backup", "--data-dir", "data")
    assert code == 0 and "skipped" not in err


def test_remote_restore_waits_for_its_own_outcome(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr("gateway.cli.backup._contents", lambda *_: [])
    (tmp_path / "b").write_bytes(b"backup")
    running = {"id": "new", "state": "running"}
    gateway = Scripted(
        {
            "backups.restore": running,
            "backups.restore_status": (
                {"id": "old", "state": "done"},
                running,
                running | {"state": "failed", "error": "full"},
            ),
        }
    )
    assert gateway.run(f"restore {tmp_path}/b", "n\n").code == 1
    assert "the restore failed: full" in gateway.run(f"restore {tmp_path}/b --data-only --yes").err
    assert gateway.sent("backups.restore") == [{"upload": b"backup", "data_only": True}]


def test_damaged_download_keeps_the_earlier_backup(tmp_path, monkeypatch):
    monkeypatch.setattr("gateway.cli.backup.is_backup", lambda _: True)
    for name in ("b", "b.part"):
        (tmp_path / name).write_text("earlier")
    gateway = Scripted({"backups.download": Download("", [b"damaged"])})
    assert gateway.run(f"backup {tmp_path}/b --history").code == 1
    assert gateway.sent("backups.download") == [{"history": True}]
    assert {path.name: path.read_text() for path in tmp_path.glob("b*")} == {"b": "earlier"}


def test_download_replaces_no_file_that_is_not_a_backup(tmp_path):
    (tmp_path / "notes").write_text("mine")
    assert "is not a backup" in Scripted().run(f"backup {tmp_path}/notes").err
    assert (tmp_path / "notes").read_text() == "mine"


@pytest.mark.parametrize("option", ["--data-dir", "--config"])
@pytest.mark.parametrize("is_relative", [False, True])
def test_a_restore_into_another_gateway_goes_wholly_there_and_spares_the_first(
    forebay: Forebay, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, option: str, is_relative: bool
) -> None:
    first, second = tmp_path / "A", tmp_path / "B"
    first.mkdir()
    second.mkdir()
    start = "" if is_relative else f"{first}/"
    (first / "forebay.toml").write_text(f'# Ours.\ndata_dir = "{start}var"\npassword_file = "{start}users"\n')
    monkeypatch.chdir(first)
    create(first / "var/forebay.db")
    assert forebay("user", "add", "press", "--generate").code == 0
    assert forebay("backup", str(tmp_path / "backup")).code == 0
    before = {path: path.read_bytes() for path in first.rglob("*") if path.is_file()}
    monkeypatch.chdir(second)
    config = second / ("var/forebay.toml" if option == "--data-dir" else "own.toml")
    (second / "own.toml").write_text('data_dir = "var"\n')
    place = "var" if option == "--data-dir" else str(config)
    result = forebay("restore", str(tmp_path / "backup"), option, place, "--replace")
    assert result.code == 0 and "warning" not in result.err, result.err
    assert f"forebay run --local --config {config}" in result.out + result.err
    assert forebay("user", "add", "saw", "--generate", "-c", str(config)).code == 0
    assert forebay("user", "list", "-c", str(config)).out == "press (device)\nsaw (device)\n"
    assert config.read_text().startswith("# Ours.") and (second / "var/forebay.db").exists()
    assert {path: path.read_bytes() for path in first.rglob("*") if path.is_file()} == before
