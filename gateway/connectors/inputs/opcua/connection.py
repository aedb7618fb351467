"""Open a secure channel to a trusted OPC UA server, and resume or create a session on it.

asyncua's own ``connect`` is not used, since its reconnection and its publish loop acknowledge values too early.
"""

import asyncio
import contextlib
import hashlib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final, final
from urllib.parse import urlparse

from asyncua import Client, ua
from asyncua.client.client import _first_cert_from_chain
from asyncua.crypto import security_policies as policies
from asyncua.crypto import uacrypto

from gateway.common.auth import opcua_identity as identity
from gateway.common.errors import reraised
from gateway.common.messages import message
from gateway.common.settings.groups.input import ENCRYPT, NONE, SIGN, InputRow
from gateway.common.util import certificate_files
from gateway.common.util.times import utc_ms
from gateway.connectors.inputs.model import InputError, UntrustedError, unreachable
from gateway.connectors.inputs.opcua.nodes import datetime_of
from gateway.connectors.inputs.opcua.saved import Saved

_MODES: Final = {
    ENCRYPT: ua.MessageSecurityMode.SignAndEncrypt,
    SIGN: ua.MessageSecurityMode.Sign,
    NONE: ua.MessageSecurityMode.None_,
}
_POLICIES: Final = (  # in the order of preference; the last two are deprecated
    policies.SecurityPolicyBasic256Sha256,
    policies.SecurityPolicyAes256Sha256RsaPss,
    policies.SecurityPolicyAes128Sha256RsaOaep,
    policies.SecurityPolicyBasic256,
    policies.SecurityPolicyBasic128Rsa15,
    policies.SecurityPolicyNone,
)
_NOT_TRUSTED: Final = "make the server trust the gateway's certificate, which forebay input certificate prints"
_DISCOVERY: Final = "/discovery"  # where Eclipse Milo, and so Ignition, lists its endpoints without security
_LOGIN: Final = "check the user and the password"
_ADVICE: Final = {
    "BadSecurityChecksFailed": _NOT_TRUSTED,
    "BadCertificateUntrusted": _NOT_TRUSTED,
    "BadCertificateInvalid": _NOT_TRUSTED,
    "BadUserAccessDenied": _LOGIN,
    "BadIdentityTokenRejected": _LOGIN,
    "BadIdentityTokenInvalid": _LOGIN,
    "BadTooManySessions": "close another client, or raise the server's limit",
    "BadCertificateTimeInvalid": "check the server's clock",
}


@contextlib.contextmanager
def input_errors() -> Iterator[None]:
    """Turn asyncua's errors into an InputError."""
    try:
        yield
    except ua.UaStatusCodeError as error:
        name = ua.StatusCode(error.code).name
        raise InputError(f"the server answers {name}" + (f": {_ADVICE[name]}" if name in _ADVICE else "")) from None
    except OSError as error:
        raise InputError(unreachable(error)) from None
    except ua.UaError as error:
        raise InputError(f"the server's answer cannot be used: {error}") from None


@final
class Connection:
    """One secure channel. The methods raise InputError, and the errors that ``input_errors`` converts."""

    def __init__(self, row: InputRow, data_dir: Path) -> None:
        self._row, self._data_dir = row, data_dir
        self._client = client = Client(str(row.address), row.timeout / 1000)
        client.name = client.description = f"Forebay input {row.name}"
        client.product_uri = "urn:forebay"
        client.uaclient.pre_request_hook = None
        self.session = client.uaclient.session
        self.session.ensure_publish_loop = lambda: None
        self.certificate_end: int | None = None  # of the server's trusted certificate, in UTC seconds
        self._renewal: asyncio.Task[None] | None = None
        self._open_secure_channel = client.uaclient.open_secure_channel
        client.uaclient.open_secure_channel = self._open_with_own_time

    async def _open_with_own_time(self, parameters: ua.OpenSecureChannelParameters) -> ua.OpenSecureChannelResult:
        """Date a security token by our clock, since asyncua compares its time with that."""
        result = await self._open_secure_channel(parameters)
        result.SecurityToken.CreatedAt = datetime_of(utc_ms())
        return result

    async def open(self) -> None:
        """Choose an endpoint, check its certificate, and open the channel. A session is resumed or created next."""
        client, row = self._client, self._row
        endpoint, policy = self._choose(await self._discover())
        self._use_path_of(endpoint)
        certificate = _first_cert_from_chain(endpoint.ServerCertificate) if endpoint.ServerCertificate else b""
        if row.security != NONE or row.trust or (row.password and not row.plain_password and certificate):
            self._require_trust(certificate)
            with contextlib.suppress(ValueError, IndexError):
                self.certificate_end = certificate_files.parse(certificate).certificates[0].not_after
        with reraised((OSError, ValueError), as_=InputError, about=f"{self._data_dir / identity.FILE}: cannot be used"):
            own = identity.load(self._data_dir)
        client.application_uri = own.uri
        if row.security == NONE:
            client.security_policy.peer_certificate = certificate or None
        else:
            client.security_policy = policy(
                uacrypto.x509_from_der(certificate), own.certificate, own.key, _MODES[row.security]
            )
            client.uaclient.set_security(client.security_policy)
        client._policy_ids = endpoint.UserIdentityTokens
        await self._load_user_certificate()
        await self._open_channel()
        self._renewal = asyncio.create_task(self._renew())

    async def _open_channel(self) -> None:
        """Connect to the given address only, whatever the server calls itself."""
        client, address = self._client, self._row.address
        await client.uaclient.connect_socket(address.host, address.port)
        await client.send_hello()
        try:
            await client.open_secure_channel()
        except AssertionError, ConnectionError:  # asyncua asserts that the answer is no fault
            is_secure = client.security_policy.URI != policies.SecurityPolicyNone.URI
            raise InputError("the server refuses the connection" + (f": {_NOT_TRUSTED}" if is_secure else "")) from None

    async def _discover(self) -> list[ua.EndpointDescription]:
        client = self._client
        try:
            return await self._endpoints()
        except InputError, ua.UaStatusCodeError:
            path = client.server_url.path.rstrip("/")
            if not path.endswith(_DISCOVERY):
                self.close()
                client.disconnect_socket()
                client._server_url = client.server_url._replace(path=path + _DISCOVERY)
                with contextlib.suppress(InputError, OSError, ua.UaError):
                    return await self._endpoints()
            raise

    def _use_path_of(self, endpoint: ua.EndpointDescription) -> None:
        """Keep the host and the port, since a server often calls itself by a name that the gateway cannot resolve."""
        url = self._client.server_url
        with contextlib.suppress(ValueError):
            path = urlparse(endpoint.EndpointUrl or "").path or url.path.removesuffix(_DISCOVERY)
            self._client._server_url = url._replace(path=path)

    async def _endpoints(self) -> list[ua.EndpointDescription]:
        client = self._client
        await self._open_channel()
        found: list[ua.EndpointDescription] = await client.get_endpoints()
        if not found:  # some servers list only the endpoints that are asked for by their own URL
            urls = [url for server in await client.find_servers() for url in server.DiscoveryUrls or ()]
            client._server_url = urlparse(urls[0]) if urls else client.server_url
            found = await client.get_endpoints()
        await client.close_secure_channel()
        client.disconnect_socket()
        return found

    def _choose(
        self, endpoints: list[ua.EndpointDescription]
    ) -> tuple[ua.EndpointDescription, Callable[..., policies.SecurityPolicy]]:
        endpoints = sorted(endpoints, key=lambda endpoint: (endpoint.EndpointUrl or "").endswith(_DISCOVERY))
        usable = [
            (offer, policy) for policy in _POLICIES for offer in endpoints if offer.SecurityPolicyUri == policy.URI
        ]
        for endpoint, policy in usable:
            if endpoint.SecurityMode == _MODES[self._row.security]:
                return endpoint, policy
        offered = [name for name, mode in _MODES.items() if any(offer.SecurityMode == mode for offer, _ in usable)]
        advice = "use {option[security]} {offered}" if offered else "it has no policy that is supported"
        raise InputError(
            message(
                "security_not_offered",
                "the server does not offer the security {security}: " + advice,
                security=self._row.security,
                offered=" or ".join(offered),
            )
        )

    def _require_trust(self, certificate: bytes) -> None:
        fingerprint, trust = hashlib.sha256(certificate).hexdigest(), self._row.trust
        if trust not in (fingerprint, hashlib.sha1(certificate).hexdigest()):
            raise UntrustedError(
                f"the server's certificate {'has changed' if trust else 'is not trusted'}: compare its fingerprint with"
                f" the one that the PLC shows (SHA-1: {hashlib.sha1(certificate).hexdigest()}), then give --trust"
                f" {fingerprint}",
                fingerprint,
            )

    async def _load_user_certificate(self) -> None:
        certificate, key = self._row.user_certificate, self._row.user_key
        if certificate is not None and key is not None:
            try:
                await self._client.load_client_certificate(*_content(certificate))
                data, kind = _content(key)
                await self._client.load_private_key(data, None, kind)
            except (OSError, ValueError, TypeError) as error:
                raise InputError(f"the user's certificate or key cannot be read: {error}") from None

    async def _renew(self) -> None:
        with contextlib.suppress(Exception):
            await self._client._renew_channel_loop()
        self._client.disconnect_socket()

    async def resume_session(self, saved: Saved) -> bool:
        """Reactivate the saved session. Return False if the server no longer has it."""
        if not saved.token:
            return False
        self.session.restore_authentication_token(ua.NodeId.from_string(saved.token))
        self._client._server_nonce = bytes.fromhex(saved.nonce)
        try:
            await self._activate(saved)
        except ua.UaStatusCodeError:
            return False
        return True

    async def create_session(self, saved: Saved, timeout_ms: int) -> None:
        self.session.reset_authentication_token()
        self._client.session_timeout = timeout_ms
        await self._create_session()
        try:
            await self._activate(saved)
        except InputError, ua.UaError:
            await self.close_session()  # otherwise each failed login would take one of the server's sessions
            raise
        saved.token, saved.session_ms = self.session.authentication_token.to_string(), int(self._client.session_timeout)

    async def _create_session(self) -> None:
        """Without security, a server may leave its certificate out of the answer, which asyncua calls a mismatch."""
        policy = self._client.security_policy
        listed = policy.peer_certificate
        if self._row.security != NONE or not listed:
            await self._client.create_session()
            return
        policy.peer_certificate = None
        try:
            await self._client.create_session()
        finally:
            policy.peer_certificate = listed  # a password is encrypted only to the certificate that was trusted

    async def _activate(self, saved: Saved) -> None:
        client, row = self._client, self._row
        kinds = ua.UserTokenType
        if row.user:
            kind = kinds.UserName
        elif row.user_key:
            kind = kinds.Certificate
        else:
            kind = kinds.Anonymous
        offered = [token_policy for token_policy in client._policy_ids if token_policy.TokenType == kind]
        if client._policy_ids and not offered:
            accepted = ", ".join(sorted({token_policy.TokenType.name for token_policy in client._policy_ids}))
            raise InputError(
                message(
                    "login_not_offered",
                    "the server takes no {kind} login, only: {accepted}",
                    advice=" (see --user and --user-certificate)",
                    kind=kind.name,
                    accepted=accepted,
                )
            )
        client._policy_ids = sorted(
            offered, key=lambda token_policy: token_policy.SecurityPolicyUri == policies.SecurityPolicyNone.URI
        )
        is_plain = client.server_policy(kind).SecurityPolicyUri in ("", None, policies.SecurityPolicyNone.URI)
        if row.password and row.security != ENCRYPT and (is_plain or not row.trust) and not row.plain_password:
            raise InputError(
                message(
                    "plain_password",
                    "the password would be sent unencrypted: use {option[security]} encrypt, or allow it with "
                    "{option[plain_password]}",
                )
            )
        await client.activate_session(row.user or None, row.password, client.user_certificate)
        saved.nonce = (client._server_nonce or b"").hex()

    async def close_session(self) -> None:
        if not self.session.authentication_token.is_null():
            request = ua.CloseSessionRequest(DeleteSubscriptions=True)
            with contextlib.suppress(OSError, ua.UaError):
                await self.session._send_request(request)

    def close(self) -> None:
        if self._renewal is not None:
            self._renewal.cancel()
        protocol = self._client.uaclient.protocol
        if protocol is not None and protocol.transport is not None:
            protocol.transport.abort()


def _content(path: Path) -> tuple[bytes, str]:
    data = path.read_bytes()
    return data, "pem" if b"-----BEGIN" in data else "der"
