"""Which servers are trusted, and when a password may be sent. The library's requests are replaced."""

import contextlib
import hashlib
from pathlib import Path
from unittest.mock import AsyncMock, Mock, create_autospec
from urllib.parse import urlparse

import pytest
from asyncua import ua
from asyncua.crypto import security_policies as policies

from gateway.connectors.inputs.model import InputError, UntrustedError
from gateway.connectors.inputs.opcua import connection
from gateway.connectors.inputs.opcua.connection import Connection
from gateway.connectors.inputs.opcua.saved import Saved
from tests.unit.gateway.connectors.inputs.running import row_of

CERTIFICATE = b"certificate"
TRUSTED = hashlib.sha256(CERTIFICATE).hexdigest()
PLAIN, STRONG = policies.SecurityPolicyNone.URI, policies.SecurityPolicyBasic256Sha256.URI
LOGIN = {"user": "ann", "password": "word"}


@pytest.fixture
def client(monkeypatch):
    made = Mock(_server_nonce=b"\x07", server_url=urlparse("opc.tcp://127.0.0.1"), _policy_ids=[])
    for (
        name
    ) in "send_hello open_secure_channel close_secure_channel get_endpoints create_session activate_session".split():
        setattr(made, name, AsyncMock())
    made.uaclient.connect_socket, made.uaclient.session._send_request = AsyncMock(), AsyncMock()
    made.uaclient.session.authentication_token = ua.NodeId(5)
    made.server_policy = lambda _: made._policy_ids[0]
    monkeypatch.setattr(connection, "Client", lambda *_: made)
    monkeypatch.setattr(connection, "_first_cert_from_chain", bytes)
    monkeypatch.setattr(
        connection.identity,
        "load",
        create_autospec(connection.identity.load, side_effect=OSError("got past the trust")),
    )
    return made


def connection_of(**keys):
    return Connection(row_of("plc", "opc.tcp://127.0.0.1", "", **keys), Path("unused"))


def endpoint(mode, policy, path=""):
    return ua.EndpointDescription(
        EndpointUrl=f"opc.tcp://localhost{path}",
        ServerCertificate=CERTIFICATE,
        SecurityMode=ua.MessageSecurityMode[mode],
        SecurityPolicyUri=policy,
    )


@pytest.mark.parametrize(
    ("keys", "outcome"),
    [
        ({"security": "sign"}, "is not trusted"),
        ({"security": "sign", "trust": TRUSTED}, "got past"),
        ({"security": "sign", "trust": hashlib.sha1(CERTIFICATE).hexdigest()}, "got past"),
        ({"security": "none"}, "got past"),
        ({"security": "none", "trust": "0" * 64}, "has changed"),
        ({"security": "none", **LOGIN}, "is not trusted"),
        ({"security": "none", "plain_password": True, **LOGIN}, "got past"),
        ({"security": "encrypt"}, "does not offer .* sign or none"),
    ],
)
async def test_security_a_fingerprint_or_a_password_needs_a_trusted_certificate(client, keys, outcome):
    client.get_endpoints.return_value = [endpoint("None_", PLAIN), endpoint("Sign", STRONG)]
    with pytest.raises(InputError, match=outcome):
        await connection_of(**keys).open()


async def test_the_best_endpoint_gives_its_path_but_not_its_host(client):
    offers = [(policies.SecurityPolicyBasic128Rsa15.URI, "/old"), (STRONG, "/discovery"), (STRONG, "/best")]
    client.get_endpoints.side_effect = [
        ua.uaerrors.BadSecurityChecksFailed,
        [endpoint("Sign", *offer) for offer in offers],
    ]
    with pytest.raises(UntrustedError) as raised:
        await connection_of(security="sign").open()
    assert (client._server_url.geturl(), raised.value.fingerprint) == ("opc.tcp://127.0.0.1/best", TRUSTED)


@pytest.mark.parametrize(
    ("keys", "offered", "is_sent"),
    [
        ({"security": "encrypt"}, [PLAIN], True),
        ({"security": "sign", "trust": TRUSTED}, [PLAIN], False),
        ({"security": "none", "trust": TRUSTED}, [None], False),
        ({"security": "none", "trust": TRUSTED}, [PLAIN, STRONG], True),
        ({"security": "none"}, [STRONG], False),
        ({"security": "none", "plain_password": True}, [PLAIN], True),
    ],
)
async def test_a_password_is_sent_only_protected_or_with_consent_and_a_failed_login_frees_its_session(
    client, keys, offered, is_sent
):
    client._policy_ids = [
        ua.UserTokenPolicy(TokenType=ua.UserTokenType.UserName, SecurityPolicyUri=uri) for uri in offered
    ]
    client.security_policy.peer_certificate, saved = CERTIFICATE, Saved()
    with contextlib.nullcontext() if is_sent else pytest.raises(InputError, match="unencrypted"):
        await connection_of(**LOGIN, **keys).create_session(saved, 9000)
    assert (client.activate_session.called, client.uaclient.session._send_request.called) == (is_sent, not is_sent)
    assert saved == (Saved(token="i=5", nonce="07", session_ms=9000) if is_sent else Saved())
    assert client.security_policy.peer_certificate == CERTIFICATE
