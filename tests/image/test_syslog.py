"""A real rsyslog gets what happens at the console of a booted image, also after it was down."""

from pathlib import Path

import pytest

from gateway.broker_access.login_lockout import FAILURES_MAX
from tests.image.laptop import Laptop, boot, fingerprint_on
from tests.image.machine import BOOT_S, Machine
from tests.support.peers.rsyslog import NAME, LogServer, wait_for_text

pytestmark = pytest.mark.timeout(2400)
PASSWORD = "correct horse"
CARD = f"""[user]
name = "boss"
role = "admin"
password = "{PASSWORD}"

[settings]
console.login = true
syslog.server = "10.0.2.2"  # the address by which QEMU's network has the loopback of its host
syslog.port = {{port}}
syslog.server_name = "{NAME}"
syslog.ca = "logs-ca.pem"
syslog.cert = "logs-client.pem"
"""


def converse(gateway: Machine, *turns: tuple[str, str]) -> None:
    """Type each line at the console, and wait for its answer."""
    for line, answer in turns:
        since = len(gateway.said())
        gateway.type(f"{line}\n")
        gateway.wait_for(answer, since)


def test_failed_logins_a_lockout_and_a_change_arrive(isolated: None, gateway: Machine, tmp_path: Path) -> None:
    server = LogServer(tmp_path / "server")
    gateway.restricted = False
    gateway.write("forebay.toml", CARD.format(port=server.port).encode())
    gateway.write("logs-ca.pem", server.authority.cert_pem.bytes())
    gateway.write("logs-client.pem", server.client_pem())
    gateway.grow(4 << 30)
    with server.running():
        console = boot(gateway)
        wait_for_text('"author": "the card"', server.received, BOOT_S)
        wait_for_text("forebay.toml applied", server.received, BOOT_S)  # from the journal

    laptop = Laptop(tmp_path)
    (tmp_path / "pw").write_text(PASSWORD)
    address = f"127.0.0.1:{gateway.ports[8443]} --fingerprint {fingerprint_on(console)}"
    log_in = f"login {address} --name line --user boss --password-file pw"
    laptop.until(log_in)
    laptop.until("--gateway line status", lambda status: "cannot send to 10.0.2.2" in (status["syslog_error"] or ""))

    login = (("u", "admin user"), ("boss", "admin password"), (PASSWORD, "user: "))
    converse(gateway, *login, ("ann", "password"), (PASSWORD, "password again"), (PASSWORD, "ann: added"))
    for _ in range(FAILURES_MAX):
        converse(gateway, ("r", "admin user"), (PASSWORD, "admin password"), ("boss", "wrong user or password"))

    with server.running():
        for text in (r"name=\"ann\"", '"result": "failed"', '"result": "locked out"'):
            wait_for_text(text, server.received, BOOT_S)
        laptop.until("--gateway line status", lambda status: status["syslog_error"] is None)

        laptop.run("--gateway line config set syslog.server_name=other.plant")  # which restarts the sender
        # each login gives the new sender something to send
        laptop.until(log_in, lambda _: "Hostname mismatch" in laptop.run("--gateway line status --json"))
    assert PASSWORD not in server.received()
