"""The configuration for rsyslog, between a real sender and a real receiver. A file stands in for the journal."""

import contextlib
import re
import subprocess
from pathlib import Path

import pytest

from gateway.appliance import syslog
from gateway.appliance.provisioning.console import Actions, answer
from gateway.appliance.provisioning.console_login import ConsoleLogin
from gateway.appliance.provisioning.effects import Places
from gateway.broker_access.login_lockout import FAILURES_MAX
from gateway.common.auth.passwords import Passwords, generate
from gateway.common.errors import RefusedError
from gateway.common.installation import audit_log, syslog_sender
from gateway.common.settings.table import SettingsOrigins, load
from gateway.common.util.log import Log
from tests.support.mqtt.wire import Wire
from tests.support.peers.rsyslog import NAME, LogServer, needs_rsyslog, rsyslogd, wait_for_text
from tests.support.process.harness import Broker

pytestmark = needs_rsyslog
SECRET = "hunter2: from me, user it's mine"


class Gateway:
    def __init__(self, folder: Path, server: LogServer, server_name: str = NAME) -> None:
        self.places = Places(folder, folder, folder / "forebay.toml", folder / "data", ports=list)
        self.journal, self.config = folder / "journal", folder / syslog_sender.CONFIG
        self.places.data.mkdir()
        self.errors = folder / "errors"
        self.journal.touch()
        self.errors.touch()
        server.authority.cert_pem.write_to_path(folder / "ca.pem")
        (folder / "client.pem").write_bytes(server.client_pem())
        self._settings = (
            f'data_dir = "{folder}/data"\n[syslog]\nserver = "127.0.0.1"\nport = {server.port}\n'
            f'server_name = "{server_name}"\nca = "{folder}/ca.pem"\ncert = "{folder}/client.pem"\n'
        )
        self.require_login(False)
        self.rendered = syslog.configuration(load(SettingsOrigins(self.places.settings), {}), folder, folder)
        stand_in = f'input(type="imfile" file="{self.journal}" tag="forebay")\nset $!_SYSTEMD_UNIT = "forebay.service";'
        text = self.rendered.replace(syslog.JOURNAL_INPUT, "")
        text = text.replace('type="omprog"', f'type="omprog" output="{self.errors}"')
        self.config.write_text(text.replace('module(load="imfile")', f'module(load="imfile")\n{stand_in}'))
        self._login = ConsoleLogin(self.places)

    def require_login(self, is_required: bool) -> None:
        self.places.settings.write_text(f"console.login = {str(is_required).lower()}\n{self._settings}")

    def type(self, key: str, *lines: str) -> None:
        """Type at the console."""
        left, login = list(lines), self._login

        def ask(question: str, secret: bool) -> str:
            return left.pop(0)

        answer(key, ask, Actions(str, lambda *_: None, list, list, lambda: login.author(ask), login.record))


@pytest.fixture(autouse=True)
def quick_retries(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(syslog, "RETRY_S", 1)


def test_access_records_arrive_without_secrets_also_after_outages_of_both_sides(tmp_path: Path) -> None:
    server = LogServer(tmp_path / "server")
    gateway = Gateway(tmp_path, server)
    with rsyslogd(gateway.config):
        with server.running():
            gateway.type("a", "first", SECRET, SECRET)
            server.wait_for(r"name=\"first\"")
        gateway.type("a", "second", SECRET, SECRET)  # the sender does not know yet that its connection is closed
        gateway.require_login(True)
        for _ in range(FAILURES_MAX):
            with pytest.raises(RefusedError):
                gateway.type("r", SECRET, "")
        wait_for_text("cannot send to", gateway.errors.read_text)
        with server.running():
            server.wait_for('"result": "locked out"')
            server.wait_for(r"name=\"second\"")
        gateway.require_login(False)
        gateway.type("a", "third", SECRET, SECRET)
        wait_for_text("cannot send to", lambda: syslog_sender.failure(tmp_path) or "")
    gateway.type("a", "fourth", SECRET, SECRET)
    burst = [f"burst{number}" for number in range(30)]
    for name in burst:
        gateway.type("a", name, SECRET, SECRET)
    with rsyslogd(gateway.config), server.running():
        for name in ("third", "fourth", *burst):
            server.wait_for(rf"name=\"{name}\"")
    failures = {line for line in server.received().splitlines() if '"result": "failed"' in line}
    assert failures and all(line.startswith("authpriv.warning forebay-audit {") for line in failures)
    assert "hunter2" not in server.received()


def test_log_arrives_without_the_user_name_of_a_refused_login(tmp_path: Path) -> None:
    server = LogServer(tmp_path / "server")
    gateway = Gateway(tmp_path, server)
    Passwords(gateway.places.data / "passwd").add("plc", generate())
    with Broker(gateway.places.data) as broker:
        Wire.connect(broker.port, "press", username=SECRET, password="plc", code=4).close()
        wait_for_text("refused client", broker.log)
        (refusal,) = [line for line in broker.log().splitlines() if "refused client" in line]
    with gateway.journal.open("a") as journal:
        for form in ("console", "json"):
            Log(journal, form=form).noise("refused", refusal[refusal.index("refused client") :])
        Log(journal).info("the last line")
    with server.running(), rsyslogd(gateway.config):
        server.wait_for("forebay INFO the last line")
    assert "an unknown user: unknown user or wrong password\n" in server.received()
    assert 'an unknown user: unknown user or wrong password", "kind": "refused"}' in server.received()
    assert "hunter2" not in server.received() and "mine" not in server.received()


def test_an_outage_is_shown_and_each_entry_arrives_or_is_counted(tmp_path: Path, monkeypatch) -> None:
    """The audit log is longer than a batch of rsyslog from the start, as on a gateway that has run for a while.

    rsyslog sends the entries for which it could not connect, and then queues them once more. A full queue counts those
    copies as dropped, so only the count of the outage itself is exact.
    """
    entries, queued = 1100, 50
    monkeypatch.setattr(syslog, "COUNT_S", 1)
    queue = f'queue.type="LinkedList" queue.size="{queued}" queue.timeoutEnqueue="0"'
    monkeypatch.setattr(syslog, "_queue", lambda _: queue)
    server = LogServer(tmp_path / "server")
    gateway = Gateway(tmp_path, server)
    (gateway.places.data / audit_log.LOGINS).write_text("".join(f"entry {number}\n" for number in range(entries)))

    with rsyslogd(gateway.config):
        wait_for_text(
            f"refused; {entries - queued} entries were dropped", lambda: syslog_sender.failure(tmp_path) or ""
        )
        with server.running():
            server.wait_for(f"entry {queued - 1}\n")
            assert syslog_sender.failure(tmp_path) is None
    received = server.received()
    dropped, *copies = map(int, re.findall(r"forebay-syslog (\d+) entries were dropped", received))
    assert set(map(int, re.findall(r"entry (\d+)", received))) == set(range(queued))
    assert dropped == entries - queued and sum(copies) <= queued


def test_server_with_another_name_gets_nothing(tmp_path: Path) -> None:
    server = LogServer(tmp_path / "server")
    gateway = Gateway(tmp_path, server, "other.plant")
    gateway.type("r", "y")
    with server.running(), rsyslogd(gateway.config):
        wait_for_text("Hostname mismatch", gateway.errors.read_text)
    assert server.received() == ""


def test_rsyslog_accepts_the_configuration_with_the_real_journal(tmp_path: Path) -> None:
    gateway = Gateway(tmp_path, LogServer(tmp_path / "server"))
    gateway.config.write_text(gateway.rendered)
    done = subprocess.run([syslog.RSYSLOGD, "-N1", "-f", gateway.config], capture_output=True, text=True, check=False)
    assert done.returncode == 0 and "error" not in done.stderr, done.stderr


def test_entries_that_rotate_while_the_sender_is_stopped_arrive_or_are_counted(tmp_path: Path, monkeypatch) -> None:
    server = LogServer(tmp_path / "server")
    gateway = Gateway(tmp_path, server)
    numbers = iter(range(1000, 2000))

    def record(count: int) -> None:
        for _ in range(count):
            entry = {"operation": "change", "result": "ok", "details": f"entry {next(numbers)}".ljust(199)}
            audit_log.append(gateway.places.data, entry)

    def send_until(*expected: int) -> None:
        syslog.catch_up(gateway.places.data, tmp_path)
        with rsyslogd(gateway.config):
            for number in expected:
                server.wait_for(f"entry {number}")

    monkeypatch.setattr(audit_log, "FILE_BYTES_MAX", 1100)  # four entries
    with server.running():
        record(3)
        send_until(1000, 1001, 1002)
        record(7)
        send_until(*range(1003, 1010))
        record(28)  # five files remain
        send_until(*range(1020, 1038))
        server.wait_for("forebay-syslog 10 entries were dropped")
    first_arrivals = dict.fromkeys(map(int, re.findall(r"entry (\d+)", server.received())))
    assert list(first_arrivals) == [*range(1000, 1010), *range(1020, 1038)]


def has_open(pid: int, file: Path) -> bool:
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):  # closed meanwhile
            if descriptor.samefile(file):
                return True
    return False


def test_entries_that_waited_in_ram_arrive_after_a_rotation_and_a_kill(tmp_path: Path, monkeypatch) -> None:
    server = LogServer(tmp_path / "server")
    gateway = Gateway(tmp_path, server)
    outage = tmp_path / syslog.OUTAGE

    def record(*numbers: int) -> None:
        for number in numbers:
            entry = {"operation": "change", "result": "ok", "details": f"entry {number}".ljust(199)}
            audit_log.append(gateway.places.data, entry)

    monkeypatch.setattr(audit_log, "FILE_BYTES_MAX", 1100)  # four entries
    record(1000, 1001, 1002, 1003)
    syslog.catch_up(gateway.places.data, tmp_path)
    with rsyslogd(gateway.config) as sender:
        wait_for_text("cannot send to", gateway.errors.read_text)
        record(1004, 1005)
        # By then, rsyslog has nearly always saved its position in the old file. The entries must arrive either way.
        wait_for_text("True", lambda: str(has_open(sender.pid, gateway.places.data / audit_log.CHANGES)))
        sender.kill()
    syslog.catch_up(gateway.places.data, tmp_path)
    with rsyslogd(gateway.config):
        wait_for_text("True", lambda: str(outage.exists()))
        with server.running():
            for number in range(1000, 1006):
                server.wait_for(f"entry {number}")
            wait_for_text("False", lambda: str(outage.exists()))
    assert "dropped" not in server.received()
