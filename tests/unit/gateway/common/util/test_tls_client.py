"""No TLS client applies the strict checks of certificates, which many private CAs fail."""

import contextlib
import socket
import ssl
from unittest.mock import Mock, create_autospec

import pytest
import trustme

from gateway.appliance.updates import update_sources
from gateway.broker.services.alarms import webhook
from gateway.broker.services.engine.nats import monitoring
from gateway.common.settings.groups.output import Outputs
from gateway.connectors.outputs.database import UnreachableError
from gateway.connectors.outputs.influxdb.http_requests import Http
from gateway.consumer.address import address_of

URL = "https://127.0.0.1"


@pytest.fixture
def contexts(monkeypatch):
    """The contexts that began a handshake, without a network."""
    used = []

    def handshake(context, *_, **__):
        used.append(context)
        raise ConnectionResetError

    monkeypatch.setattr(ssl.SSLContext, "wrap_socket", handshake)
    monkeypatch.setattr(socket, "create_connection", create_autospec(socket.create_connection))
    monkeypatch.setattr("urllib3.util.connection.create_connection", Mock())
    return used


def influxdb(**keys):
    row = {"name": "db", "type": "influxdb", "url": URL, "topics": ["#"], "database": "plant"}
    return Http(Outputs().row(row | keys, "output"))


CLIENTS = {
    "alarms": lambda: webhook.call(URL, None, None),
    "consumer": lambda: address_of("mqtts://127.0.0.1").tls.wrap_socket(None),
    "influxdb": lambda: influxdb().get("/"),
    "nats-monitor": lambda: monitoring._ask(URL),
    "update": lambda: update_sources._open(URL),
}


@pytest.mark.parametrize("client", CLIENTS)
def test_a_client_verifies_its_server_without_the_strict_checks(contexts, client):
    with contextlib.suppress(ConnectionResetError, UnreachableError, update_sources.SourceError):
        CLIENTS[client]()
    [context] = contexts
    assert (context.verify_mode, context.check_hostname) == (ssl.CERT_REQUIRED, True)
    assert not context.verify_flags & ssl.VERIFY_X509_STRICT


def test_an_output_trusts_only_the_present_content_of_its_ca_file(contexts, tmp_path):
    file = tmp_path / "ca.pem"
    http = influxdb(ca=str(file))
    for name in ("old", "its replacement"):
        trustme.CA(organization_name=name).cert_pem.write_to_path(file)
        with pytest.raises(UnreachableError):
            http.get("/")
        [trusted] = contexts[-1].get_ca_certs()
        assert (("organizationName", name),) in trusted["subject"]
