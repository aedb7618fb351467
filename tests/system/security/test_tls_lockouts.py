"""Whenever a CA or revocation list file makes a real handshake refuse a valid client, every report names that file."""

import io
import json
import socket
import ssl
import time
from pathlib import Path

import pytest

from gateway.common.auth.ca import Authority
from gateway.common.errors import RefusedError
from gateway.common.settings.file import planned
from gateway.common.settings.table import Settings, SettingsError, SettingsOrigins
from gateway.manage.doctor import certificates
from gateway.manage.doctor.finding import finding_of
from gateway.manage.editing.settings_edit import save
from gateway.manage.editing.tls_check import TlsCheck
from gateway.manage.gateway import Caller, Gateway
from gateway.manage.operations import certificates as operations
from tests.support.certificates import EARLY, MIDDLE, NOW, OLD, OTHER, ROOT, Party
from tests.support.mqtt.wire import Wire, WireError
from tests.support.process.harness import Broker, free_port
from tests.support.process.waiting import wait_for
from tests.support.sparkplug.replay_rig import control

# the client's issuer, tls.client_ca, tls.crl, the setting at fault, the report, OpenSSL's reason
LOCKOUTS = {
    "expired list": (ROOT, ROOT.pem, ROOT.crl(-9, -2), "tls.crl", "expired on", "CRL has expired"),
    "future list": (ROOT, ROOT.pem, ROOT.crl(2, 9), "tls.crl", "not valid before", "CRL is not yet valid"),
    "foreign list": (
        ROOT,
        ROOT.pem,
        OTHER.crl(-1, 99),
        "tls.crl",
        "no revocation list",
        "unable to get certificate CRL",
    ),
    "one of two lists": (
        ROOT,
        ROOT.pem + OTHER.pem,
        ROOT.crl(-9, -2) + OTHER.crl(-1, 99),
        "tls.crl",
        "expired on",
        "CRL has expired",
    ),
    "intermediate": (MIDDLE, MIDDLE.pem, b"", "tls.client_ca", "no root CA", "unable to get issuer certificate"),
    "expired CA": (OLD, OLD.pem, b"", "tls.client_ca", "expired on", "certificate has expired"),
    "future CA": (EARLY, EARLY.pem, b"", "tls.client_ca", "not valid before", "certificate is not yet valid"),
    "list as CA": (ROOT, ROOT.crl(-1, 99), b"", "tls.client_ca", "no CA certificate", "unable to get local issuer"),
}


def server_files(folder: Path) -> dict[str, Path]:
    authority = Authority(folder / "ca", int(NOW.timestamp() * 1000))
    authority.create("server")
    return dict(zip(("tls.cert", "tls.key"), authority.issue("gateway", server=True, hosts=["localhost"]), strict=True))


def trust_files(folder: Path, ca: bytes, crl: bytes) -> dict[str, Path]:
    files = server_files(folder)
    for name, content in (("tls.client_ca", ca), ("tls.crl", crl)):
        if content:
            files[name] = folder / name
            files[name].write_bytes(content)
    return files


def check(files: dict[str, Path]) -> str:
    settings = Settings(**{name.replace(".", "_"): path for name, path in files.items()})
    try:
        return "\n".join(f"warning {text}" for text in TlsCheck(settings, int(NOW.timestamp())).warnings)
    except SettingsError as error:
        return f"error {error}"


@pytest.mark.filterwarnings("ignore::ResourceWarning", "ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize("case", LOCKOUTS)
def test_every_report_names_the_tls_file_that_locks_clients_out(tmp_path: Path, case: str) -> None:
    issuer, ca, crl, setting, words, reason = LOCKOUTS[case]
    files, port, client = trust_files(tmp_path, ca, crl), free_port(), Party("plc", issuer, ca=False)
    (tmp_path / "plc.pem").write_bytes(client.with_key())
    context = ssl.create_default_context(cafile=tmp_path / "ca/ca.crt")
    context.load_cert_chain(tmp_path / "plc.pem")
    severity = "warning" if case in ("foreign list", "one of two lists") else "error"
    assert check(files).startswith(f"{severity} {setting}:")
    assert words in check(files)
    with Broker(tmp_path / "data", {**files, "listeners.mtls": f"127.0.0.1:{port}"}) as broker:
        with pytest.raises((WireError, OSError)):
            Wire.connect(port, "plc", tls=context)
        wait_for(lambda: reason in broker.log() and words in broker.log(), "the log names the file and the reason")
        (finding,) = map(finding_of, certificates.check(control(broker, "status")["certificates"]))
        assert (finding.code, finding.severity) == ("trust_file_unusable", severity)
        assert words in finding.what
        wait_for(lambda: words in json.dumps(control(broker, "alarms")), "an alarm names the file")


@pytest.mark.parametrize(
    ("crl", "warns"),
    [
        (ROOT.crl(-1, 99), False),
        (ROOT.crl(-300, 20), True),
        (ROOT.crl(-1, 6), False),
        (ROOT.crl(-6.5, 0.5), True),
        (ROOT.crl(-9, -2) + ROOT.crl(-2, 99), False),
    ],
    ids=["fresh", "yearly", "fresh weekly", "late weekly", "superseded"],
)
def test_warning_is_given_before_a_revocation_list_expires(tmp_path: Path, crl: bytes, warns: bool) -> None:
    report = check(trust_files(tmp_path, ROOT.pem + MIDDLE.pem + OLD.pem, crl))
    assert report.startswith("warning tls.crl: the revocation list") if warns else not report


def test_slow_handshake_is_limited_by_the_connect_timeout(tmp_path: Path) -> None:
    tls, web = free_port(), free_port()
    listeners = {"listeners.tls": f"127.0.0.1:{tls}", "listeners.ws": f"127.0.0.1:{web}"}
    with (
        Broker(tmp_path / "data", {**server_files(tmp_path), **listeners, "mqtt.connect_timeout": "60s"}),
        socket.create_connection(("127.0.0.1", tls)) as device,
        socket.create_connection(("127.0.0.1", web)) as page,
    ):
        time.sleep(11)  # beyond the default limit
        context = ssl.create_default_context(cafile=tmp_path / "ca/ca.crt")
        context.wrap_socket(device, server_hostname="localhost").close()
        page.sendall(b"GET / HTTP/1.1\r\n\r\n")
        assert page.recv(5) == b"HTTP/"


@pytest.mark.parametrize("case", ["expired list", "intermediate", "expired CA", "future CA"])
def test_settings_changes_and_uploads_that_would_lock_clients_out_are_refused(tmp_path: Path, case: str) -> None:
    _, ca, crl, setting, words, _ = LOCKOUTS[case]
    files = server_files(tmp_path) | {"data_dir": tmp_path}
    (tmp_path / "forebay.toml").write_text("".join(f'{name} = "{path}"\n' for name, path in files.items()))
    gateway = Gateway(SettingsOrigins(tmp_path / "forebay.toml"), Caller("the local user root", "admin"), print)

    def uploaded(name: str, content: bytes) -> str:
        return operations.upload.function(gateway, name, io.BytesIO(content))["path"]

    def change(values: dict[str, str]) -> None:
        save(gateway, planned(gateway.settings_file, values))

    change({"tls.client_ca": uploaded("tls.client_ca", ROOT.pem), "tls.crl": uploaded("tls.crl", ROOT.crl(-1, 99))})
    with pytest.raises(RefusedError, match=f"{setting}: .*{words}"):
        change({setting: uploaded("new", crl or ca)})
    with pytest.raises(RefusedError, match=f"in use as {setting}: .*{words}"):
        uploaded(setting, crl or ca)
    uploaded("tls.crl", ROOT.crl(-1, 200))
