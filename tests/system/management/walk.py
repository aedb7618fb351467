"""One use of every command that works on a remote gateway."""

import json
import shlex
import zipfile
from importlib.resources import files
from pathlib import Path

from gateway.appliance.updates.update_history import Version
from gateway.broker.store.db.migrations import MIGRATIONS, SCHEMA
from tests.support.appliance.root_service import commands as system_commands
from tests.support.appliance.signed_bundles import authority, bundle
from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay
from tests.support.process.harness import free_port
from tests.support.process.managed_gateway import PASSWORD, Managed
from tests.support.process.waiting import wait_for

AS_ADMIN = "--user admin --password-file password"
# In order: the arguments, the allowed exit codes, and a text that only the gateway can have supplied.
URL_CHANNELS = ("teams", "slack", "webhook", "heartbeat")
WALK = [
    ("status", "0", "listeners"),
    ("doctor", "014", "For an outage"),
    ("alarms --test", "0", "webhook: none"),
    ("notify email lead@plant.example --smtp 127.0.0.1:{closed}", "1", "email: "),
    *((f"notify {name} http://127.0.0.1:{{closed}}/hook", "1", f"{name}: ") for name in URL_CHANNELS),
    *((f"notify off {name}", "0", "off") for name in ("email", *URL_CHANNELS)),
    ("uplink admit hall2 --topic hall2/#", "0", "uplink add"),
    ("uplink dismiss hall2", "0", "dismissed"),
    ("board", "0", "board"),
    ("size --rate 1 --write", "0", "saved and applied"),
    ("config set mqtt.max_inflight=77", "0", "saved and applied"),
    ("config get mqtt.max_inflight", "0", "77"),
    ("config show mqtt.max_inflight", "0", "mqtt.max_inflight = 77"),
    ("config unset mqtt.max_inflight", "0", "-max_inflight = 77"),
    ("config history", "0", "Z-0"),
    ("config dismiss", "0", "dismissed"),
    ("config rollback", "0", "+max_inflight = 77"),
    ("config set sys_interval=7s", "0", "saved and applied"),
    ("changes", "0", "sys_interval: from 10s (default) to 7s"),
    ("undo --dry-run", "0", "Nothing was saved"),
    ("undo", "0", "sys_interval: from 7s to 10s (default)"),
    ("config check", "0", "etc/forebay/forebay.toml"),
    ("config diff --json", "0", "{}"),
    ("config export --out plant.toml", "0", "written"),
    ("config apply plant.toml", "0", "no differences"),
    ("config import mosquitto mosquitto.conf --dry-run", "1", "listen: set by the gateway's environment"),
    ("user add plc --role device --password-file password", "0", "plc: added"),
    ("user role plc operator", "0", "plc: operator"),
    ("user list", "0", "admin (admin)"),
    ("user ban eve", "0", "eve: banned"),
    ("user bans", "0", "username eve"),
    ("user unban eve", "0", "no longer banned"),
    ("acl allow write a/# --user plc", "0", "a/#"),
    ("acl deny write b/# --user plc", "0", "b/#"),
    ("acl check write b/1 --user plc", "1", "denied"),
    ("acl list", "0", "deny write"),
    ("acl remove 1", "0", "removed"),
    ("token add script", "0", "forebay-"),
    ("token list", "0", "script (read-only)"),
    ("token revoke script", "0", "revoked"),
    ("cert init", "1", "already contains a certificate authority"),
    ("cert ca ca.crt", "0", "fingerprint"),
    ("cert issue robot", "0", "certificate robot.crt, key robot.key"),
    ("cert renew robot --out renewed", "0", "renewed/robot.key"),
    ("cert download robot --out again", "0", "again/robot.key"),
    ("cert list", "0", "robot"),
    ("cert upload ca.crt", "0", "certs/ca.crt"),
    ("cert uploads", "0", "certs/ca.crt"),
    ("cert revoke robot", "0", "2 certificates revoked"),
    ("collector add telegraf historian -t line/#", "0", "password"),
    ("collector list", "0", "historian"),
    ("source add press --topic line/press/#", "0", "source press added"),
    ("source list --suggest", "0", "line/press/#"),
    ("input add oven modbus://127.0.0.1:{closed} --tag t=40001", "0", "not connected yet: connection refused"),
    ("input set oven --interval 2s", "0", "etc/forebay/forebay.toml"),
    ("input list", "0", "inputs/oven"),
    ("input show oven", "0", "disconnected"),
    ("input test oven", "1", "connection refused"),
    ("input browse opc.tcp://127.0.0.1:{closed}", "1", "connection refused"),
    ("input certificate", "0", "BEGIN CERTIFICATE"),
    ("input remove oven", "0", "oven: removed"),
    (
        "output add influxdb db http://127.0.0.1:{closed} --database plant -t line/#",
        "0",
        "queued until this is solved: connection failed",
    ),
    ("output set db --timeout 5s", "0", "etc/forebay/forebay.toml"),
    ("output list", "0", "line/#"),
    ("output show db", "0", "influxdb"),
    ("output test db", "1", "Connection refused"),
    ("output pause db", "0", "db: paused"),
    ("output resume db", "0", "db: resumed"),
    ("output remove db --discard", "0", "db: removed"),
    ("source set press --silence 1h", "0", "source press changed"),
    ("source show press", "0", "line/press/#"),
    ("source allow plc", "2", "no message of this login is kept"),
    ("source ignore press", "2", "this source is expected"),
    ("source remove press", "0", "press: removed"),
    ("source add kiln --topic line/kiln/#", "0", "added"),
    ("source pause kiln --until 1d", "0", "kiln: paused until"),
    ("source resume kiln", "0", "the pause has ended"),
    ("source group Hall-2 kiln", "0", "now in the group Hall-2"),
    ("source expect 1h kiln", "0", "the longest silence is 1h"),
    ("source copy kiln kiln2 --topic line/kiln2/#", "0", "added as a copy of kiln"),
    ("source remove kiln2", "0", "kiln2: removed"),
    ("source tags kiln --add Heat=ai1,unit=K", "0", "Heat"),
    ("source topics kiln --topic line/kiln/# --topic line/kiln-status", "0", "its topics are"),
    ("source replace kiln --topic line/kiln3/#", "0", "line/kiln"),
    ("source rename kiln furnace", "0", "renamed"),
    ("source retire furnace --yes", "0", "source settings: furnace"),
    ("sessions prune --yes", "0", "removed 0 sessions"),
    ("collector set historian --max-inflight 50", "0", "changed"),
    ("collector show historian", "0", "max_undelivered_messages = 50"),
    ("collector remove historian", "0", "removed"),
    ("mapping add presses -t press/+ --group Plant --node Line --device {2}", "0", "etc/forebay/forebay.toml"),
    ("mapping test press/1 21.5", "0", "mapping presses"),
    ("mapping list", "0", "0 nodes online"),
    ("mapping forget presses --older-than soon", "2", "expected seconds"),
    ("mapping forget presses --older-than 12h", "0", "0 metrics forgotten"),
    ("mapping reclaim Plant/Line", "2", "no real edge node has this id"),
    ("mapping set presses --silence 10m", "0", "changed"),
    ("mapping show presses", "0", "10m"),
    ("mapping remove presses", "0", "removed"),
    (f"sub line/# --id reader --persistent --count 1 {AS_ADMIN}", "0", "retained value"),
    (f"pub line/1 hello --qos 1 {AS_ADMIN}", "0", ""),
    ("sessions list", "0", "reader"),
    ("report --destination reader --csv", "01", "destination,reader"),
    ("report --summary", "01", "verdict"),
    ("resend reader --since 1h", "1", "the history keeps no delivered messages"),
    ("history show", "0", ""),
    ("history export history.jsonl --since 1h", "0", "exported"),
    ("history values line/0 value", "0", "time,source"),
    ("history erase --yes", "0", "erased the history"),
    ("sessions show reader", "0", "line/#"),
    ("queue peek reader", "0", "hello"),
    ("queue export reader queue.jsonl", "0", "1 messages"),
    (f"queue replay queue.jsonl --yes {AS_ADMIN}", "0", "1 messages published"),
    ("queue drop reader --yes", "0", "2 messages dropped"),
    ("sessions ignore reader", "0", "ignored"),
    ("sessions ignore reader --undo", "0", "counts again"),
    ("report --acknowledge seen", "0", "gap"),
    ("sessions reassign reader plc", "0", "reassigned"),
    ("sessions remove reader", "0", "removed"),
    (f"collect line/# --into line.jsonl --count 0 {AS_ADMIN}", "0", ""),
    ("values line/temp 21.5", "0", "bare value"),
    (
        "uplink add cloud mqtts://127.0.0.1:{closed} --out out/# --tls-cert robot.crt --tls-key robot.key",
        "0",
        "applied",
    ),
    ("uplink list", "0", "cloud"),
    ("uplink test cloud", "1", "FAILED"),
    ("uplink show cloud", "0", "queued"),
    ("uplink set cloud --no-queue-qos0", "0", "changed"),
    ("uplink pause cloud", "0", "paused"),
    ("uplink resume cloud", "0", "resumed"),
    ("uplink drain cloud", "0", "empty"),
    ("uplink presets", "0", "aws-iot"),
    ("uplink dead-letters cloud --json", "0", "[]"),
    ("uplink replay cloud", "0", "0 refused messages"),
    ("queue requeue $dead/cloud", "1", "gw: no session for $dead/cloud"),
    ("uplink rename cloud sky", "0", "renamed to sky"),
    ("uplink remove sky", "0", "removed"),
    (f"sparkplug simulate --nodes 1 --duration 1 {AS_ADMIN}", "0", ""),
    (f"sparkplug check Simulation/node-1 --duration 1 {AS_ADMIN}", "01", ""),
    ("sparkplug nodes", "0", "Simulation/node-1"),
    ("sparkplug ladder", "0", "Simulation/node-1"),
    ("sparkplug rebirth Simulation/node-1", "01", "Simulation/node-1"),
    ("sparkplug upgrade Simulation/node-1 --yes --wait 1", "1", "Simulation/node-1 is not connected"),
    ("sparkplug probe Simulation/other --yes", "1", "gw: "),
    ("profile add mine.toml", "0", "mine: added"),
    ("profile list", "0", "custom"),
    ("profile show mine", "0", "profiles/mine.toml"),
    ("profile match Simulation/node-1", "01", ""),
    ("profile use Simulation/node-1 mine", "0", "has the profile mine"),
    ("profile remove mine", "0", "removed"),
    ("safe-mode show", "0", "not in safe mode"),
    ("safe-mode leave", "1", "gw: the broker is not in safe mode"),
    ("user remove plc", "0", "removed"),
    ("logs", "0", "a line of the journal"),
    ("audit", "0", "the user admin from 127.0.0.1: users.remove"),
    ("support-bundle", "0", "written"),
    ("time show", "0", "synchronised"),
    ("time set 2030-01-01T00:00:00Z", "0", "set to 2030"),
    ("network set --hostname line-5", "0", "confirmed"),
    ("network show", "0", "line-5"),
    ("network confirm", "01", ""),
    ("pair status", "1", "gw: this is a single gateway"),
    ("pair switch", "1", "gw: this is a single gateway"),
    ("update check new.raucb", "0", "version 1.3.0"),
    ("update trust publisher/ca.crt --yes", "1", "gw: the signers of updates are locked"),
    ("update trusted", "0", "(built in)"),
    ("update distrust 00:11", "1", "gw: the signers of updates are locked"),
    ("update lock --yes", "0", "are locked"),
    ("update rollback", "1", "gw: "),
    ("update install new.raucb", "0", "version 1.3.0 boots next"),
    ("update status", "0", "pending   1.3.0"),
    ("backup gw.backup", "0", "valid"),
    ("restore cut.backup --yes", "1", "cut.backup: "),  # a whole restore: test_transfers.py
    ("restart --no-wait", "0", "restarting"),
    ("reboot --yes", "0", "rebooting"),
]


def walk(gateway: Managed, forebay: Forebay, tmp_path: Path) -> None:
    """Run them all in the working directory ``tmp_path``, with the saved login ``gw``."""
    (tmp_path / "password").write_text(PASSWORD)
    (tmp_path / "mosquitto.conf").write_text("max_inflight_messages 5\n")
    (tmp_path / "cut.backup").write_bytes(b"x" * 1000)
    for folder in ("renewed", "again"):
        (tmp_path / folder).mkdir()
    profile = (files("firmware_profiles") / "devices/wago-pfc.toml").read_text()
    (tmp_path / "mine.toml").write_text(profile.replace('name = "wago-pfc"', 'name = "mine"'))
    authority(tmp_path / "publisher")
    bundle(tmp_path / "new.raucb", gateway.keys, Version("1.3.0", SCHEMA, MIGRATIONS[-1][1]))
    entry = {"__REALTIME_TIMESTAMP": "1", "__CURSOR": "c", "MESSAGE": "a line of the journal", "PRIORITY": "6"}
    (gateway.system.root / "fakes/journalctl.out").write_text(json.dumps(entry) + "\n")
    with Wire.connect(gateway.broker.port, "plc", username="admin", password=PASSWORD.encode()) as wire:
        wire.publish_done("line/0", b"retained value", qos=1, retain=True)
    failures = []
    for line, codes, text in WALK:
        code, out, err = forebay("--gateway", "gw", *shlex.split(line.replace("{closed}", str(free_port()))))
        if str(code) not in codes or text not in (out + err).replace("\\", "/"):
            failures.append(f"{line}: exit {code}: {out[-300:]} {err[-300:]}")
    assert not failures, "\n".join(failures)
    assert not (tmp_path / "var").exists(), "no command fell back to this machine"
    wait_for(lambda: any("reboot" in line for line in system_commands(gateway.system)))
    with zipfile.ZipFile(tmp_path / "forebay-support.zip") as archive:
        assert {"status.json", "doctor.json", "settings.json", "logs.json", "audit.json"} <= set(archive.namelist())
