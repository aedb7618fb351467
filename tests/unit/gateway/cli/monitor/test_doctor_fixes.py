"""Each command that doctor gives as a fix cures its finding on a running gateway."""

import asyncio
import io
import json
import re
import shlex
from pathlib import Path
from unittest import mock

import pytest

import gateway.manage.doctor
from gateway.common.auth.ca import Authority
from gateway.common.problems.catalogue import ROWS
from gateway.common.settings.table import SettingsOrigins, load
from gateway.common.system.clock import read_clocks
from gateway.common.util.log import Log
from gateway.web.access import Access
from gateway.web.control import Control
from gateway.web.page_state import PageState
from gateway.web.poll import Poll
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.configured_gateway import ConfiguredGateway
from tests.support.process.harness import Mosquitto, free_port
from tests.support.process.waiting import wait_for
from tests.support.process.webhook import webhook

PATIENCE_S = 60.0
DAY_MS = 86_400_000
PASSWORD = "correct horse"
STATE = "spBv1.0/STATE/scada"
OLD_COLLECTOR = 'collector = [{ name = "historian", client_id = "historian", topics = ["line/#"] }]\n'

# What doctor names although it changes nothing, and the commands that are tested elsewhere.
NOT_RUN_HERE = {
    "resend",  # needs the time of a crash
    "acl list",
    "acl remove",  # needs the number that acl list shows
    "backup",
    "collect",
    "output show",
    "queue peek",
    "report",
    "size",
    "source replace",
    "source topics",  # tests/system/management/steps.py
    "sparkplug ladder",
    "status",
    "sub",
    "update lock",  # tests/system/management/test_publisher_lock.py
    "uplink dead-letters",
    "uplink admit",  # tests/system/management/steps.py
    "uplink list",
    "uplink set",  # advice for a remote that throttles
    "uplink test",
    "config dismiss",  # tests/system/management/test_standby.py
    "input set",
    "source add",
    "source set",
    "values",  # tests/unit/gateway/cli: delivery/test_collector_time.py, clients
    "network set",  # needs a flashed gateway and a time server
    "queue requeue",  # only tries again: the fix is at the node
}


class GatewayToFix(ConfiguredGateway):
    """A gateway that admits anonymous clients. Its commands run in this process."""

    def __init__(self, folder, forebay):
        super().__init__(folder)
        self.forebay = forebay
        self.write()
        self.placeholders = {}

    def write(self, settings=""):
        self.config.write_text(f'data_dir = "{self.folder}/data"\nallow_anonymous = true\n{settings}')

    def start(self, settings=""):
        self.write(settings)
        self.broker.start()

    def command(self, line):
        words = shlex.split(line)
        rest = words.index("--") if "--" in words else len(words)
        done = self.forebay(*words[:rest], "-c", str(self.config), *words[rest:], stdin=b"")
        assert done.code == 0, done.err
        return done.out

    def findings(self, code):
        report = json.loads(self.forebay("doctor", "--json", "-c", str(self.config)).out)
        return [one for one in report["findings"] if one["code"] == code]

    def kinds_of_command(self):
        report = json.loads(self.forebay("doctor", "--json", "-c", str(self.config)).out)
        return {f"{one['severity']}/{one['code']}" for one in report["findings"]}

    def kinds_of_page(self):
        return set(re.findall(r'class="finding" data-key="(.+?)"', asyncio.run(self._outage_check())))

    async def _outage_check(self):
        settings = load(SettingsOrigins(config=self.config), {})
        polled, asked = Control(settings.control_socket), Control(settings.control_socket)
        try:
            return (
                await PageState(
                    settings, mock.Mock(spec=Access, log=None), Poll(polled), asked, Log(io.StringIO())
                ).view("flows")
            ).view
        finally:
            polled.close()
            asked.close()

    def await_on_page(self, code):
        """Wait until the page Outage check has this finding, and just those of the command."""

        def agree():
            kinds = self.kinds_of_command()
            return kinds == self.kinds_of_page() and any(kind.endswith(f"/{code}") for kind in kinds)

        wait_for(agree, lambda: f"{code}: {self.kinds_of_command()} on the page {self.kinds_of_page()}", PATIENCE_S)

    def client(self, client_id, *filters, **how):
        wire = self.wire(client_id, clean=False, timeout=PATIENCE_S, **how)
        if filters:
            wire.subscribe(*filters, qos=1)
        return wire

    def add_user(self, name):
        (self.folder / "secret").write_text(PASSWORD)
        self.command(f"user add {name} --role none --password-file secret")

    def historian(self):
        return self.client("historian", "line/#", username="historian", password=PASSWORD)

    def publish(self, count=1, payload=b"1", qos=1):
        plc = self.client("plc")
        for _ in range(count):
            plc.publish("line/a", payload, qos)
        for _ in range(count * qos):
            plc.expect(mqtt.PUBACK)
        plc.ping()


def uplink(port, more=""):
    rules = 'rules = [{ direction = "out", filter = "line/#", qos = 1 }]'
    return f'[[uplink]]\nname = "cloud"\naddresses = ["mqtt://127.0.0.1:{port}"]\n{rules}\n{more}'


# Each of these provokes a finding. What follows its ``yield`` is the rest of the fix, as the finding describes it.


def safe_mode(site):
    site.broker.settings["safe_mode.crashes"] = 2
    for _ in range(2):
        site.start()
        site.broker.kill9()
    site.start()
    yield


def removed_user(site):
    site.start()
    site.add_user("old")
    site.add_user("new")
    site.client("historian", "line/#", username="old", password=PASSWORD).disconnect()
    site.command("user remove old")
    site.placeholders["USER"] = "new"
    yield


def old_output(site):
    url, keys = f"http://127.0.0.1:{free_port()}", 'topics = ["line/#"], exact_times = false'
    site.start(f'output = [{{ name = "db", type = "influxdb", url = "{url}", database = "a", {keys} }}]')
    yield


def old_postgresql(site):
    url, keys = f"postgresql://ann@127.0.0.1:{free_port()}/plant", 'topics = ["line/#"], partitioned = false'
    site.start(f'output = [{{ name = "db", type = "postgresql", url = "{url}", {keys} }}]')
    yield


def old_collector(site):
    site.add_user("historian")
    site.start(OLD_COLLECTOR)
    site.historian()
    site.publish(qos=0)
    yield


def undeclared_collector(site):
    site.start()
    site.client("historian", "line/#")
    site.publish(qos=0)
    yield


def undated_undeclared_collector(site):
    site.placeholders |= {"add": "add other historian -t line/# --no-tls --values"}
    yield from undeclared_collector(site)


def orphan(site):
    site.start()
    site.client("historian-old", "line/#").disconnect()
    site.client("historian", "line/#")
    site.publish()
    yield


def stale_filter(site):
    site.start()
    site.client("historian", "line/#", "old/#").disconnect()
    historian = site.client("historian", "line/#")
    yield
    historian.close()
    site.client("historian", "line/#")


def refused_filter(site):
    site.start('acl = [{ allow = "write", topic = "#" }]\n')
    site.client("historian", "line/#")
    yield
    site.client("historian", "line/#")


def chosen_window(site):
    site.add_user("historian")
    site.start(OLD_COLLECTOR + "[mqtt]\nmax_inflight = 5\n")
    site.command("collector set historian --max-inflight 5")
    site.historian()
    site.publish(150)
    yield
    receive_a_batch(site.historian())


def receive_a_batch(historian):
    """Wait for more messages than the old window allows. Then acknowledge all, or the new window would fill too."""
    held = []
    wait_for(lambda: held.extend(historian.quiet(0.1)) or len(held) > 5, "a wider window", PATIENCE_S)
    for packet in held:
        historian.puback(packet["pid"])
    historian.take(150 - len(held))


def poison(site):
    site.start()
    site.client("historian", "line/#").disconnect()
    site.publish(2)
    for _ in range(3):
        with site.client("historian") as historian:
            historian.expect(mqtt.PUBLISH)
    site.placeholders["drop"] = "drop --yes"
    yield


def dead_letter(site):
    far = site.enter_context(Mosquitto(site.folder / "far", {"message_size_limit": 100}))
    site.start(uplink(far.port))
    site.publish(payload=bytes(200))
    wait_for(lambda: site.findings("uplink_dead_letters"), "a dead letter", PATIENCE_S)
    far.settings = {}
    far.restart()
    yield


def older_state(site):
    far = site.enter_context(Mosquitto(site.folder / "far"))
    host = site.enter_context(Wire.connect(far.port, "scada"))
    host.publish_done(STATE, b'{"online":false,"timestamp":2000}', retain=True)
    site.start(uplink(far.port, '[uplink.sparkplug]\nprimary_host = "scada"\n'))
    wait_for(lambda: "no online STATE" in json.dumps(site.findings("replay_waiting")), "the STATE", PATIENCE_S)

    def is_ignored():
        host.publish_done(STATE, b'{"online":true,"timestamp":1000}', retain=True)
        return site.findings("replay_state_ignored")

    wait_for(is_ignored, "an ignored STATE", PATIENCE_S)
    yield
    wait_for(lambda: not site.findings("replay_state_ignored"), "a paused replay", PATIENCE_S)
    site.command("uplink resume cloud")
    wait_for(lambda: not site.findings("replay_waiting"), "an online host", PATIENCE_S)


def failing_webhook(site):
    port = free_port()
    site.broker.env = {"no_proxy": "*"}
    site.start(f'[alarms]\nwebhook = "http://127.0.0.1:{port}/in"\n')
    site.forebay("alarms", "--test", "-c", str(site.config))
    wait_for(lambda: site.findings("webhook_fails"), "a failed attempt", PATIENCE_S)
    site.enter_context(webhook(port))
    yield


def uploaded_certificate(site, days_ago):
    def issue(days_ago):
        authority = Authority(site.folder / f"ca{days_ago}", read_clocks().wall_ms - days_ago * DAY_MS)
        authority.create("plant")
        cert, key = authority.issue("gateway", server=True, hosts=["127.0.0.1"], days=60)
        both = cert.with_name("gateway.pem")
        both.write_text(cert.read_text() + key.read_text())
        return both

    (site.folder / "data").mkdir()
    stored = site.command(f"cert upload {issue(days_ago)}").strip()
    site.placeholders["FILE"] = str(issue(0))
    site.start(f'[tls]\ncert = "{stored}"\nkey = "{stored}"\n[listeners]\ntls = ["127.0.0.1:{free_port()}"]\n')


def expiring_certificate(site):
    yield uploaded_certificate(site, 55)


def expired_certificate(site):
    yield uploaded_certificate(site, 61)


def client_certificate(site):
    site.command("cert init")
    site.command("cert issue line4 --days 3")
    issued = next((site.folder / "data/ca").rglob("line4.crt"))
    row = uplink(free_port(), f'cert = "{issued}"\nkey = "{issued.with_suffix(".key")}"\n')
    site.start(row.replace("mqtt://", "mqtts://"))
    site.placeholders["NAME"] = "line4"
    yield


FIXES = [
    (old_postgresql, "output_single_table", "output set db --partitioned"),
    (old_output, "times_not_exact", "output set db --exact-times"),
    (safe_mode, "safe_mode", "safe-mode leave"),
    (removed_user, "session_user_removed", "sessions reassign historian USER"),
    (removed_user, "session_user_removed", "sessions remove historian"),
    (undeclared_collector, "publish_qos0", "config set mqtt.upgrade_qos=true"),
    (old_collector, "arrival_time_missing", "collector set historian --timestamp"),
    (undated_undeclared_collector, "arrival_time_missing", "collector add"),
    (orphan, "orphan_session", "sessions remove historian-old"),
    (stale_filter, "subscription_stale", "sessions remove historian"),
    (refused_filter, "subscription_refused", "acl allow read 'line/#'"),
    (chosen_window, "window_small", "collector set historian --max-inflight=1000"),
    (poison, "collector_poisoned", r"queue drop --position \d+ -- historian"),
    (dead_letter, "uplink_dead_letters", "uplink replay cloud"),
    (older_state, "replay_state_ignored", "uplink pause cloud"),
    (failing_webhook, "webhook_fails", "alarms --test"),
    (expiring_certificate, "certificate_expiring", "cert upload FILE"),
    (expired_certificate, "certificate_expired", "cert upload FILE"),
    (client_certificate, "certificate_expiring", "cert renew NAME"),
]


@pytest.mark.slow
@pytest.mark.parametrize(("provoke", "code", "command"), FIXES, ids=[f"{f.__name__}-{c}" for f, c, _ in FIXES])
def test_command_cures_its_finding(tmp_path, forebay, provoke, code, command):
    with GatewayToFix(tmp_path, forebay) as site:
        steps = provoke(site)
        next(steps)
        site.await_on_page(code)
        (finding,) = site.findings(code)
        printed = re.search(f"forebay ({command})", f"{finding['setting']} {finding['why']}")
        assert printed, finding
        site.command(" ".join(site.placeholders.get(word, word) for word in printed[1].split()))
        next(steps, None)
        # Once the gateway queues QoS 0, a warning remains about the link, which only the publisher can cure.
        wait_for(
            lambda: finding["severity"] not in [one["severity"] for one in site.findings(code)],
            f"the end of {site.findings(code)}",
            PATIENCE_S,
        )
        assert not site.findings(code) or code == "publish_qos0"


@pytest.mark.slow
def test_the_page_has_the_findings_of_the_costly_checks(tmp_path, forebay):
    source = '[[source]]\nname = "{}"\ntopic = "line/#"\ntags = "name,address\\n{},ai1"\n'
    with GatewayToFix(tmp_path, forebay) as site:
        site.start(source.format("mixer", "Torque") + source.format("dryer", "Humidity"))
        site.await_on_page("table_never_applied")


@pytest.mark.slow
def test_collector_without_a_login_gets_its_declaration_and_no_finding(tmp_path, forebay):
    with GatewayToFix(tmp_path, forebay) as site:
        site.start(OLD_COLLECTOR)
        historian = site.client("historian", "line/#")
        assert site.findings("collector_wrong_user") == []
        historian.close()
        site.publish(payload=b"while it was away", qos=0)
        assert site.client("historian", "line/#").expect(mqtt.PUBLISH)["payload"] == b"while it was away"


def test_every_command_that_doctor_names_is_run():
    modules = [file.read_text() for file in Path(gateway.manage.doctor.__file__).parent.glob("*.py")]
    source = "".join(text for text in modules if re.search(r"catalogue\.[A-Z]", text))
    source += " ".join(f"{row.step}, {row.diagnosis.why}," for row in ROWS if not row.has_alarm)
    named = set(re.findall(r'forebay(?:", "| )(?!forebay)([a-z][a-z-]+(?:(?:", "| )[a-z-]+)?)', source))
    known = NOT_RUN_HERE | {" ".join(command.split()[:2]) for _, _, command in FIXES}
    commands = {name.replace('", "', " ") for name in named}
    assert {name for name in commands if name not in known and name.split()[0] not in known} == set()
