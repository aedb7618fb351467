"""The running broker renews its certificate and reports expiry."""

import asyncio
import base64
import io
import os
import socket
import ssl
import time
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from gateway.broker.core.model.publishers import Presented
from gateway.broker.server import certificate_watch
from gateway.broker.server.certificate_watch import CertificateWatch
from gateway.broker.services.alarms import faults
from gateway.common.auth.ca import Authority
from gateway.common.auth.certificates import read_chain
from gateway.common.installation import facts, pair
from gateway.common.settings.table import Settings
from gateway.common.system.clock import read_clocks
from gateway.common.util.log import Log
from tests.support.appliance.pair_status import pair_status
from tests.support.history_files import T0
from tests.support.process.harness import Broker, free_port
from tests.support.process.waiting import wait_for

pytestmark = pytest.mark.slow

DAY_MS = 86_400_000


def issued(data_dir: Path, days_ago: int) -> tuple[Path, Path]:
    """Issue a certificate for 30 days, as of an earlier day."""
    authority = Authority(data_dir / "ca", read_clocks().wall_ms - days_ago * DAY_MS)
    authority.create("test")
    return authority.issue("gateway", server=True, hosts=["127.0.0.1"], days=30)


def test_an_expired_certificate_is_replaced_without_a_restart(tmp_path: Path) -> None:
    (cert, key), port = issued(tmp_path / "data", days_ago=31), free_port()
    context = ssl.create_default_context(cafile=tmp_path / "data/ca/ca.crt")

    def verifies() -> bool:
        try:
            with socket.create_connection(("127.0.0.1", port)) as plain:
                context.wrap_socket(plain, server_hostname="127.0.0.1").close()
        except ssl.SSLCertVerificationError:
            time.sleep(0.2)
            return False
        return True

    with Broker(tmp_path / "data", {"tls.cert": cert, "tls.key": key, "listeners.tls": f"127.0.0.1:{port}"}) as broker:
        wait_for(verifies)
        wait_for(lambda: "certificate was renewed" in broker.log())


def test_new_address_is_added_to_the_certificate_and_failed_renewal_is_reported(tmp_path: Path) -> None:
    cert, key = issued(tmp_path, days_ago=0)
    names = ["line-4", "192.0.2.5"]
    settings = Settings(data_dir=tmp_path, tls_cert=cert, tls_key=key)
    watch = CertificateWatch(lambda: settings, Log(io.StringIO(), "info", "text"), lambda: names)
    asyncio.run(watch.check())
    assert set(Authority(tmp_path / "ca", read_clocks().wall_ms).issued()[-1].hosts) == {"127.0.0.1", *names}
    (row,) = watch.report()
    assert (row["name"], row["not_after"], row["renews"]) == ("tls.cert", read_chain(cert)[0].not_after, True)
    assert 29 * 86_400 < row["expires_in_s"] <= 30 * 86_400 and not row["error"]
    names.append("192.0.2.6")
    (tmp_path / "ca/ca.key").write_text("damaged")
    asyncio.run(watch.check())
    assert "ca.key" in watch.report()[0]["error"]
    cert.write_text("damaged")
    asyncio.run(watch.check())
    assert [one["not_after"] for one in watch.report()] == [row["not_after"]], "the loaded certificate still expires"


def test_certificate_is_still_listed_in_the_status_during_renewal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cert, key = issued(tmp_path, days_ago=31)
    settings = Settings(data_dir=tmp_path, tls_cert=cert, tls_key=key)
    watch, during = CertificateWatch(lambda: settings, Log(io.StringIO(), "info", "text"), list), []

    async def renew(*_: object) -> str:
        during.extend(watch.report())
        return ""

    monkeypatch.setattr(certificate_watch, "_renew", renew)
    asyncio.run(watch.check())
    assert [(row["name"], row["expires_in_s"] < 0) for row in during] == [("tls.cert", True)]


def jwt(end: int) -> str:
    claims = base64.urlsafe_b64encode(b'{"exp": %d}' % end).decode().rstrip("=")
    return f"-----BEGIN NATS USER JWT-----\neyJ0eXAiOiJKV1QifQ.{claims}.c2ln\n"


@pytest.mark.parametrize("token", [jwt, "SharedAccessSignature sr=hub&sig=a%3D&se={}&skn=device".format])
@pytest.mark.parametrize(
    ("age_days", "left_days", "warns"), [(300, 31, False), (300, 29, True), (0, 1, False), (2, -1, True)]
)
def test_a_token_warns_unless_it_is_being_renewed(tmp_path, token, age_days, left_days, warns):
    now, file = read_clocks().wall_ms // 1000, tmp_path / "token"
    file.write_text(token(now + 86_400 * left_days))
    os.utime(file, (now, now - 86_400 * age_days))
    settings = Settings(data_dir=tmp_path, application_log_engine="nats", application_log_nats_creds=file)
    watch = CertificateWatch(lambda: settings, Log(io.StringIO(), "info", "text"), list)
    asyncio.run(watch.check())
    problems = [found.problem.name for found in faults.of_certificates(watch.report())]
    assert problems == (["token_expiry"] if warns else [])


@pytest.mark.parametrize(
    ("left_days", "refused", "is_listed"),
    [(31, "plc", False), (29, "other", True), (-29, "other", True), (-31, "other", False), (-31, "plc", True)],
)
def test_client_certificate_is_listed_around_its_end_or_while_it_is_refused(monkeypatch, left_days, refused, is_listed):
    monkeypatch.setattr(certificate_watch, "time", Mock(time_ns=lambda: T0 * 10**6))
    port = Mock(
        removed_users=set,
        recent_refusals=lambda _: [
            {"host": refused, "why": "certificate has expired"},
            {"host": "plc", "why": "banned"},
        ],
    )
    port.publishers.certificates = {"ann": Presented(T0 // 1000 + left_days * 86_400, "plc")}
    rows = CertificateWatch(lambda: Settings(tls_client_ca=Path("ca")), Mock(spec=Log)).of_clients(port, 5)
    assert [(row["user"], row["expires_in_s"]) for row in rows] == [("ann", left_days * 86_400)] * is_listed


async def test_failed_renewal_is_retried_hourly_and_reported_until_it_is_not_due(tmp_path, monkeypatch):
    cert, key = issued(tmp_path, days_ago=0)
    settings, names = Settings(data_dir=tmp_path, tls_cert=cert, tls_key=key), ["new-name"]
    renew, clock = AsyncMock(return_value="failed"), Mock(wraps=time)
    monkeypatch.setattr(certificate_watch, "_renew", renew)
    monkeypatch.setattr(certificate_watch, "time", clock)
    watch = CertificateWatch(lambda: settings, Mock(spec=Log), lambda: names)
    for now, attempts in ((1, 1), (3600, 1), (3601, 2)):
        clock.monotonic.return_value = now
        await watch.check()
        assert (renew.call_count, watch.report()[0]["error"]) == (attempts, "failed")
    names.clear()
    await watch.check()
    assert watch.report()[0]["error"] == ""
    settings.tls_cert = None
    await watch.check()
    assert watch.report() == []


async def test_certificates_for_servers_are_watched_and_a_problem_is_logged_once(tmp_path):
    (cert, key), text = issued(tmp_path, days_ago=0), io.StringIO()
    settings = Settings(data_dir=tmp_path, syslog_server="localhost", syslog_ca=key, application_log_engine="kafka")
    watch = CertificateWatch(lambda: settings, Log(text))
    await watch.check()
    assert [(row["name"], row["admits"]) for row in watch.report()] == [("syslog.ca", False)]
    settings.syslog_cert = settings.application_log_engine_cert = cert
    await watch.check()
    assert [row["name"] for row in watch.report()] == ["syslog.cert", "application_log.engine_cert", "syslog.ca"]
    assert text.getvalue().count("contains no CA certificate") == 1


def test_certificate_of_a_pair_names_both_boxes_and_the_floating_address(tmp_path, monkeypatch):
    (tmp_path / "hostname").write_text("line-a")
    monkeypatch.setattr(certificate_watch, "_HOSTNAME", tmp_path / "hostname")
    monkeypatch.setattr(facts, "PATH", tmp_path)
    monkeypatch.setattr(pair, "read_status", pair_status)
    assert {"line-a.local", "line-b.local", "192.0.2.10"} <= set(certificate_watch.own_names())
