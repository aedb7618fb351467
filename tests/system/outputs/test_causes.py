"""Failures of real servers get a cause of their own. test_one_diagnosis.py follows a cause to each page and command."""

import shutil
import socket
import subprocess
import time
from datetime import UTC, datetime, timedelta

import pytest
import trustme

from gateway.common.problems.remedies import REMEDIES
from gateway.common.status import failures
from gateway.connectors.outputs.database import UnavailableError
from tests.support.peers.databases import USER, WAIT_S
from tests.support.peers.required import require
from tests.support.process.harness import free_port
from tests.support.process.waiting import wait_for
from tests.system.outputs.clients import client_of


def bad_certificates(folder):
    """Write ca.pem, and return the file of a server's key and certificate for each cause."""
    authority, now, day = trustme.CA(), datetime.fromtimestamp(time.time_ns() / 1e9, UTC), timedelta(days=1)
    authority.cert_pem.write_to_path(folder / "ca.pem")
    certificates = {
        failures.CERTIFICATE_EXPIRED: authority.issue_cert("127.0.0.1", not_after=now - day),
        failures.CERTIFICATE_NOT_YET_VALID: authority.issue_cert("127.0.0.1", not_before=now + day),
        failures.WRONG_HOST_NAME: authority.issue_cert("other.example"),
        failures.UNTRUSTED: trustme.CA().issue_cert("127.0.0.1"),
    }
    files = {cause: folder / f"{cause}.pem" for cause in certificates}
    for cause, file in files.items():
        certificates[cause].private_key_and_cert_chain_pem.write_to_path(file)
        file.chmod(0o600)
        shutil.chown(file, folder.owner())
    return files


def cause_at(server, **keys):
    with client_of(server, **keys) as client, pytest.raises(UnavailableError) as raised:
        client.check()
    return raised.value.cause


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def has_step(site, cause):
    return any(REMEDIES[cause] in row["next_step"] for row in site.ask("health")["alarms"])


def test_certificates_of_postgresql(postgresql):
    for cause, file in bad_certificates(postgresql.folder).items():
        postgresql.stop()
        postgresql.settings |= {"ssl": "on", "ssl_cert_file": file, "ssl_key_file": file, "fsync": "off"}
        postgresql.start()
        assert cause_at(postgresql, ca=str(postgresql.folder / "ca.pem")) == cause


def test_certificates_of_influxdb(influxdb, monkeypatch):
    monkeypatch.setattr(influxdb, "answers", lambda: listens(influxdb.port))
    monkeypatch.setenv("INFLUXDB_HTTP_HTTPS_ENABLED", "true")
    for cause, file in bad_certificates(influxdb.folder).items():
        influxdb.kill()
        monkeypatch.setenv("INFLUXDB_HTTP_HTTPS_CERTIFICATE", str(file))
        influxdb.start()
        assert cause_at(influxdb, url=f"https://127.0.0.1:{influxdb.port}", ca=str(influxdb.folder / "ca.pem")) == cause


def test_certificates_of_mosquitto(site):
    require("mosquitto")
    files = bad_certificates(site.folder)
    ports = {cause: free_port() for cause in files}
    lines = [f"listener {ports[cause]} 127.0.0.1\ncertfile {file}\nkeyfile {file}\n" for cause, file in files.items()]
    (site.folder / "mosquitto.conf").write_text(f"user {site.folder.owner()}\n" + "".join(lines))
    command = [shutil.which("mosquitto") or "/usr/sbin/mosquitto", "-c", "mosquitto.conf"]
    site.callback(site.enter_context(subprocess.Popen(command, cwd=site.folder)).kill)
    wait_for(lambda: all(map(listens, ports.values())), "Mosquitto listens", WAIT_S)
    for cause, port in ports.items():
        site.run(f"uplink add {cause} mqtts://127.0.0.1:{port} --out 'plant/#' --tls-ca ca.pem")
    site.publish([("plant/a", {"speed": 1})])
    site.until(lambda: all(has_step(site, cause) for cause in files), "each uplink has its step")
    assert {row["name"]: row["error_code"] for row in site.ask("uplinks")} == {cause: cause for cause in files}


@pytest.mark.parametrize(
    ("statement", "cause"),
    [
        ("ALTER DATABASE plant SET default_transaction_read_only = on", failures.READ_ONLY),
        (f"ALTER USER {USER} CONNECTION LIMIT 0", failures.TOO_MANY_CONNECTIONS),
        ("ALTER DATABASE plant CONNECTION LIMIT 0", failures.TOO_MANY_CONNECTIONS),
        (f"ALTER USER {USER} NOLOGIN", failures.LOGIN_DISABLED),
        (f"ALTER USER {USER} PASSWORD 'another-one'", failures.WRONG_LOGIN),
        (f"REVOKE CONNECT ON DATABASE plant FROM PUBLIC, {USER}", failures.LACKS_RIGHT),
        ("ALTER DATABASE plant RENAME TO other", failures.NO_DATABASE),
    ],
)
def test_what_an_administrator_does_to_postgresql(postgresql, statement, cause):
    with client_of(postgresql) as client:
        client.create()
    postgresql.query(statement, "postgres")
    assert cause_at(postgresql) == cause


def test_a_locked_table_is_named_and_loses_nothing(site, postgresql):
    site.add_output(postgresql, "--timeout 3s --json")
    site.publish([("plant/a", {"speed": 1})])
    site.drains()
    site.until(lambda: site.status()["assurance"], "the output has made its tables")
    with postgresql.connect() as other, other.transaction():
        other.execute("LOCK TABLE forebay_values_data")
        site.publish([("plant/a", {"speed": 2})])
        site.until(lambda: has_step(site, failures.LOCKED), "the step is to end the lock")
    site.drains()
    assert sorted(row.value for row in postgresql.rows()) == [1, 2]
