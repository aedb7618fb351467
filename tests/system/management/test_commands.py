"""Every command either works on a remote gateway, with only a saved login, or is inherently local."""

import json
import zipfile
from pathlib import Path

import pytest
from typer.main import get_command

from gateway.cli.local_only import LOCAL
from gateway.cli.main import app
from tests.support.appliance.signed_bundles import needs_rauc
from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay, commands
from tests.support.process.harness import free_port
from tests.support.process.managed_gateway import PASSWORD, Managed
from tests.system.management.walk import WALK, walk

LOCAL_BY_NATURE = {
    "init",
    "run",
    "web",
    "consume",
    "service",
    "appliance",
    "image",
    "update backend",
    "update confirm",
    "update unlock",
    "config init",
    "profile check",
    "sparkplug decode",
    "login",
    "logout",
    "gateways",
    "demo",
}
ENDLESS = {"sessions watch", "sparkplug watch", "sparkplug republish"}  # they share the options of walked commands


def path_of(line: str, known: set[str]) -> str:
    words = line.split()
    return " ".join(words[:2]) if " ".join(words[:2]) in known else words[0]


def test_each_command_is_tested_remotely_or_listed_as_local(forebay: Forebay) -> None:
    every = {path.removeprefix("forebay ") for path, _ in commands(get_command(app))}
    local = {path for path in every if path in LOCAL_BY_NATURE or path.split()[0] in LOCAL_BY_NATURE}
    assert set(LOCAL) == LOCAL_BY_NATURE
    assert every - local - ENDLESS == {path_of(line, every) for line, _, _ in WALK}
    for path in local:
        code, _, err = forebay("--url", "https://127.0.0.1:1", *path.split())
        assert code == 2 and "only works locally" in err, path


@needs_rauc
@pytest.mark.timeout(900)
def test_all_commands_work_remotely(gateway: Managed, forebay: Forebay, tmp_path: Path) -> None:
    walk(gateway, forebay, tmp_path)


def test_the_support_bundle_and_the_audit_log_hold_no_secret(
    gateway: Managed, forebay: Forebay, tmp_path: Path
) -> None:
    def run(*words: str, stdin: bytes = b"") -> str:
        result = forebay("--gateway", "gw", *words, stdin=stdin)
        assert result.code == 0, result
        return result.out

    remote = f"mqtt://127.0.0.1:{free_port()}"
    run("uplink", "add", "up", remote, "--out", "a/#", "--user", "u", "--password-file", "-", stdin=b"uplink-secret")
    run("user", "add", "plc", "--password-file", "-", stdin=b"device-secret")
    row = {"name": "two", "addresses": [remote], "user": "u", "password": "set-secret"}
    run("config", "set", f"uplink={json.dumps([row | {'rules': [{'direction': 'in', 'filter': 'b'}]}])}")
    made = [
        run("token", "add", "t").strip(),
        json.loads(run("collector", "add", "other", "c", "-t", "#", "--json"))["password"],
    ]
    with Wire.connect(gateway.broker.port, "plc", username="plc", password=b"device-secret") as wire:
        wire.publish_done("a/1", b"payload-secret", qos=1, retain=True)
    run("support-bundle")
    with zipfile.ZipFile(tmp_path / "forebay-support.zip") as archive:
        text = "".join(archive.read(name).decode() for name in archive.namelist())
    assert "uplinks.add" in text and "config.change" in text
    text += run("audit") + gateway.broker.log()
    for secret in ("-secret", PASSWORD, gateway.code, "PRIVATE KEY", "$argon2", *made):
        assert secret not in text
