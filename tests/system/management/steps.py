"""How each command that a problem prints is tried on a real gateway. They run in this order, after ``furnish``."""

import json
import re
import shlex
import shutil
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from gateway.common.installation.facts import CARD_ERRORS
from gateway.common.problems.catalogue import PROBLEMS
from gateway.common.problems.problem import filled, parameters
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import free_port
from tests.support.process.managed_gateway import PASSWORD
from tests.support.process.waiting import wait_for
from tests.support.sparkplug import spb_bytes


class Operator:
    def __init__(self, gateway, forebay, is_remote):
        self.gateway, self._forebay = gateway, forebay
        self._before = ["--gateway", "gw"] if is_remote else []
        self._options = [] if is_remote else ["-c", str(gateway.system.config)]

    def run(self, line, stdin=b"", codes=(0,)):
        words = shlex.split(line)
        end = words.index("--") if "--" in words else len(words)
        done = self._forebay(*self._before, *words[:end], *self._options, *words[end:], stdin=stdin)
        assert done.code in ((0, 1) if line == "report" else codes), line + done.out + done.err
        return done.out + done.err if done.code else done.out

    def reasons(self, name):
        reasons = json.loads(self.run("status --json"))["health"]["reasons"]
        return [reason for reason in reasons if reason["problem"] == name]

    def connect(self, client_id, user="admin", **options):
        return Wire.connect(self.gateway.broker.port, client_id, username=user, password=PASSWORD, **options)

    def publish(self, topic, payload):
        with self.connect("machine") as wire:
            wire.publish_done(topic, payload)

    def leave_session(self, client_id, user="admin"):
        with self.connect(client_id, user, clean=False) as wire:
            wire.subscribe(f"{client_id}/#", qos=1)
            wire.send(b"\xe0\0")
            wire.expect_closed()

    def follow(self, name, *chosen):
        """Wait for a problem, type these commands of its step, and wait for its end."""
        wait_for(lambda: self.reasons(name), f"{name} does not begin")
        (reason,) = self.reasons(name)
        commands = re.findall("`forebay (.*?)`", PROBLEMS[name].step)
        for number in chosen:
            command = filled(commands[number], parameters(reason["subject"], reason["fields"]))
            assert command in reason["next_step"]
            confirmation = " --yes" if command.startswith("source retire") else ""
            self.run(command.replace("USER", "admin") + confirmation)
        wait_for(lambda: not self.reasons(name), f"{name} does not end")


class Trial(NamedTuple):
    """Of the commands that begin with ``start``."""

    start: str
    prints: str = ""
    sets: str = ""  # a line that it adds to the settings file
    ends: str = ""  # a problem
    before: Callable[[Operator], object] | None = None
    words: Mapping[str, str] = {}  # in place of those in capitals
    codes: tuple[int, ...] = (0,)
    typed: Callable[[Operator, str], str] | None = None  # if it needs more than to be run

    def check(self, operator, command):
        if self.before is not None:
            self.before(operator)
        if self.ends:
            wait_for(lambda: operator.reasons(self.ends), f"{self.ends} does not begin")
        settings = operator.gateway.system.config
        assert not self.sets or self.sets not in settings.read_text(), command
        line = shlex.join(self.words.get(word, word) for word in shlex.split(command))
        out = self.typed(operator, line) if self.typed else operator.run(line, codes=self.codes)
        assert self.prints in out, command
        assert self.sets in settings.read_text(), command
        if self.ends:
            wait_for(lambda: not operator.reasons(self.ends), f"{command} does not end {self.ends}")


def furnish(operator, remote_port):
    """Add what the problems of ``problem_cases`` are about."""
    operator.run("collector add other historian -t line/# --no-keep-queue --no-queue-qos0")
    operator.run(f"uplink add hq mqtt://127.0.0.1:{remote_port} --out line/# --no-queue-qos0")
    settings = operator.gateway.system.config
    settings.write_text(settings.read_text().replace('name = "hq"', 'name = "hq"\nmax_payload = 100'))
    operator.run("source add press --topic other/press")
    operator.run("cert issue oven")
    for path in Path().glob("oven.*"):  # they have gone to the machine
        path.unlink()
    shutil.copy(operator.gateway.ca, "new.crt")
    Path("tags.csv").write_text("name,address\nspeed,40002\n")


def _add_input(name):
    return lambda operator: operator.run(f"input add {name} modbus://127.0.0.1:{free_port()} --tag t=40001")


def _test_and_retire_input(operator, line):
    """The step for an uncollected input has the same words as that for a source, so it has no trial of its own."""
    out = operator.run(line, codes=(1,))
    operator.follow("input_uncollected", 0)
    return out


def _add_scale(operator):
    operator.run("user add scale --role device --password-file -", PASSWORD.encode())
    operator.run("cert issue scale")
    for path in Path().glob("scale.*"):
        path.unlink()
    with operator.connect("scale", "scale") as wire:
        wire.publish_done("hall/scale", b"1")


def _replace_meter(operator):
    operator.run("source add meter --topic line/SN1/energy")
    operator.publish("line/SN1/energy", b'{"total": 5000}')
    operator.run("source replace meter --topic line/SN2/energy")
    operator.publish("line/SN2/energy", b'{"total": 1}')


def _add_output(operator):
    operator.run(f"output add influxdb history http://127.0.0.1:{free_port()} --database plant -t db/#")


def _add_postgresql_output(operator):
    operator.run(f"output add postgresql plantdb postgresql://127.0.0.1:{free_port()}/plant --user forebay -t db/#")


def _orphan_session(operator):
    operator.run("user add ann --role application --password-file -", PASSWORD.encode())
    operator.leave_session("-old one", "ann")
    operator.run("user remove ann")


def _lose_message_of_laptop(operator):
    operator.leave_session("-laptop")
    with operator.connect("machine") as wire:
        wire.publish("-laptop/1", b"dropped")
        wire.ping()


def _refuse_topic(operator):
    with operator.connect("machine") as wire:
        wire.publish("line/Tank #2", b"1", 1)
        wire.expect_closed()


def _announce_node(operator):
    """The node has no QoS metric, so an upgrade prints instructions. test_qos_upgrade.py upgrades a real device."""
    with operator.connect("node") as wire:
        wire.publish("spBv1.0/Plant/NBIRTH/press", spb_bytes.nbirth())
        wire.ping()


def _make_dead_letter(operator):
    operator.publish("line/1", b"1")
    operator.publish("line/1", bytes(1000))
    wait_for(lambda: operator.reasons("dead_letters"), "there is no dead letter")


def _send_as_lathe(operator):
    for login in ("hub", "lathe"):
        operator.run(f"user add {login} --password-file -", PASSWORD.encode())
    with operator.connect("hub", "hub") as wire:
        wire.publish_done("lathe/speed", b"1")


def _send_as_saw(operator):
    for login in ("saw", "drill"):
        operator.run(f"user add {login} --password-file -", PASSWORD.encode())
        with operator.connect(login, login) as wire:
            wire.publish_done("line/data/saw", b"1")
        operator.run("source list")  # the gateway learns who has sent


def _drop_first_message(operator, line):
    (first,) = json.loads(operator.run("queue peek historian -n 1 --json"))
    return _confirmed(operator, re.sub(r"--position \d+", f"--position {first['position']}", line))


def _confirmed(operator, line):
    """A terminal would ask."""
    return operator.run(line.replace("queue drop", "queue drop --yes"))


def _spoil_card(operator):
    (operator.gateway.system.data_dir / CARD_ERRORS).write_text("line 1: expected a table\n")
    operator.gateway.broker.hangup()


def _restart(operator, line):
    """Stand in for systemd. A kill in place of its stop makes the gateway start in safe mode."""
    broker, asked = operator.gateway.broker, operator.gateway.system.root / "commands"
    with ThreadPoolExecutor(1) as pool:
        command = pool.submit(operator.run, line)
        wait_for(lambda: command.done() or (asked.exists() and "restart" in asked.read_text()), "no systemctl")
        broker.kill9()
        broker.settings["safe_mode.crashes"] = 1
        broker.start()
        return command.result()


TRIALS = (
    Trial("collector set historian --accept-undated", sets="accept_undated = true"),
    Trial("collector set historian --timestamp", sets="timestamp = "),
    Trial("collector add", sets='name = "mes"', words={"PRODUCT": "other", "NAME": "mes", "FILTER": "mes/#"}),
    Trial("uplink admit", sets="trusted_users"),
    Trial("uplink dismiss", "dismissed", before=lambda operator: operator.run("uplink admit lyon/line-4 --topic a")),
    Trial("uplink list", "hq"),
    Trial("uplink test", "127.0.0.1"),
    Trial("uplink resume", ends="uplink_paused", before=lambda operator: operator.run("uplink pause hq")),
    Trial("queue peek", "line/1", before=_make_dead_letter),
    Trial("queue requeue", "1 message"),
    Trial("queue drop --refused hq", ends="dead_letters", typed=_confirmed),
    Trial("queue drop --position", "1 message", typed=_drop_first_message),
    Trial("resend --correct-times", "queued", codes=(0, 1)),
    Trial("resend --from-folder", codes=(2,), words={"FOLDER": "old-card"}),  # none is mounted
    Trial(
        "resend DESTINATION", "queued", codes=(0, 1), words={"DESTINATION": "historian", "TIME": "1h", "SOURCE": "*"}
    ),
    Trial("resend", "queued", codes=(0, 1)),  # the history begins later
    Trial("sessions list", "historian"),
    Trial("sessions ignore -- -laptop", ends="gap_undeclared", before=_lose_message_of_laptop),
    Trial("sessions reassign", ends="session_user_removed", before=_orphan_session, words={"USER": "admin"}),
    Trial("sessions ignore", "-old one"),
    Trial("sessions remove", "-old one"),
    Trial("report --acknowledge YOUR_COMMENT --gap rejected", ends="gap_uncertain", before=_refuse_topic),
    Trial("report --acknowledge", prints="gap"),  # of kinds that this gateway does not have
    Trial("report", "historian"),
    Trial("source list --suggest", "line"),
    Trial("source topics press", "other/press"),
    Trial("source devices", "This is one device", typed=lambda operator, line: operator.run(f"{line} --field id")),
    Trial("source show press", "other/press"),
    Trial(
        "source retire press",
        "source settings: press",
        ends="source_uncollected",
        typed=lambda operator, line: operator.run(f"{line} --yes"),
    ),
    Trial(
        "source add",
        sets="-9999",
        words={"line-oven": "kiln", "--topic=line/oven": "--topic=line/kiln"},
        typed=lambda operator, line: operator.run(f"{line} --no-value=-9999"),
    ),
    Trial("input test press", "connection refused", before=_add_input("press"), typed=_test_and_retire_input),
    Trial("input test plc", "connection refused", before=_add_input("plc"), codes=(1,)),
    Trial("input show plc", "timeouts"),
    Trial("input set", sets="speed,40002", words={"FILE": "tags.csv"}),
    Trial("output test", "Connection refused", before=_add_output, codes=(1,)),
    Trial("output list", "127.0.0.1"),
    Trial("output show", "GRANT", before=_add_postgresql_output, words={"history": "plantdb"}),
    Trial("config set store.accepted_life_years", sets="accepted_life_years"),
    Trial("output resume", "resumed"),
    Trial("output set history --no-auto-resend", sets="auto_resend"),
    Trial("acl allow", "secret/#"),
    Trial("acl list", "secret/#"),
    Trial("doctor", "historian", codes=(0, 1, 4)),  # the earlier trials leave the health failing
    Trial("config set mqtt.upgrade_qos", sets="upgrade_qos = true"),
    Trial("config set mqtt.max_inflight", sets="max_inflight = 1000"),
    Trial("config set KEY=VALUE", sets="buffer_percent", words={"KEY=VALUE": "alarms.buffer_percent=70"}),
    Trial("config dismiss", ends="card_error", before=_spoil_card),
    Trial("source ignore scale", "hall/scale", before=_add_scale),
    Trial("cert renew scale", "scale"),
    Trial("source retire scale", "certificates: 2", typed=lambda operator, line: operator.run(f"{line} --yes")),
    Trial("collector set --client-id", sets='client_id = "reinstalled"'),
    Trial("cert renew", "oven", words={"NAME": "oven"}),
    Trial("cert upload", "certs/new.crt", words={"FILE": "new.crt"}),
    Trial("alarms --test", "webhook"),
    Trial("backup", "valid", words={"FILE": "gateway.backup"}),
    Trial("pair status", "this is a single gateway", codes=(1,)),
    Trial("support-bundle", "written"),
    Trial(
        "restart",
        "restarted",
        ends="restart_pending",
        before=lambda operator: operator.run("config set store.cache_bytes=3MiB"),
        typed=_restart,
    ),
    Trial("safe-mode leave", ends="safe_mode"),
    Trial("sparkplug upgrade --withdraw", "accepts QoS 0", before=_announce_node),
    Trial("sparkplug upgrade", "Plant/press: ", codes=(1,)),
    Trial("queue drop --refused hub", ends="foreign_sender", before=_send_as_lathe, typed=_confirmed),
    Trial("source allow hub", ends="foreign_sender", before=_send_as_lathe),
    Trial("source assign drill", ends="second_sender", before=_send_as_saw),
    Trial("source replace press --counter", sets="energy,5000", before=_replace_meter, words={"press": "meter"}),
)
