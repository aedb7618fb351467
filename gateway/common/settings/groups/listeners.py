"""The MQTT listeners and their certificates."""

from pathlib import Path

from gateway.common.settings.effects import CLOSES
from gateway.common.settings.entry import group, setting
from gateway.common.settings.kinds import Address, Addresses, Boolean, Choice, FilePath
from gateway.common.settings.realm_kinds import CERTIFICATE_USER
from gateway.common.settings.uplink_kinds import Text


@group("Listeners and TLS")
class ListenerSettings:
    listen: list[Address] = setting(
        "listen", Addresses(), ["127.0.0.1:1883"], "Plain TCP listeners.", restart=True, effect=CLOSES
    )
    listeners_tls: list[Address] = setting(
        "listeners.tls",
        Addresses(8883),
        [],
        "TLS listeners; they need tls.cert and tls.key.",
        restart=True,
        effect=CLOSES,
    )
    tls_cert: Path | None = setting(
        "tls.cert", FilePath(), "", "Certificate chain of the TLS listeners: PEM, DER, PKCS#7 or PKCS#12."
    )
    tls_key: Path | None = setting(
        "tls.key", FilePath(), "", "Private key of tls.cert, without a passphrase. It may be the same file."
    )
    tls_min_version: str = setting("tls.min_version", Choice("1.2", "1.3"), "1.2", "Oldest TLS version accepted.")
    listeners_mtls: list[Address] = setting(
        "listeners.mtls",
        Addresses(8883),
        [],
        "Mutual TLS listeners, which require a client certificate; they also need tls.client_ca.",
        restart=True,
        effect=CLOSES,
    )
    listeners_ws: list[Address] = setting(
        "listeners.ws", Addresses(8083), [], "WebSocket listeners.", restart=True, effect=CLOSES
    )
    listeners_wss: list[Address] = setting(
        "listeners.wss",
        Addresses(8084),
        [],
        "WebSocket listeners over TLS; they need tls.cert and tls.key.",
        restart=True,
        effect=CLOSES,
    )
    listeners_unix: Path | None = setting(
        "listeners.unix",
        FilePath(),
        "",
        "Path of a Unix socket for clients on this machine; empty = none.",
        restart=True,
    )
    listeners_unix_mode: str = setting(
        "listeners.unix_mode",
        Choice("600", "660", "666"),
        "660",
        "Permissions of the Unix socket: owner, owner and group, or everyone.",
        restart=True,
    )
    listeners_anonymous: list[Address] = setting(
        "listeners.anonymous",
        Addresses(),
        [],
        "Listeners, by IP address and port, that admit anonymous clients even if allow_anonymous does not.",
    )
    tls_ciphers: str = setting(
        "tls.ciphers",
        Text("an OpenSSL cipher list"),
        "",
        "Cipher suites of the MQTT listeners for TLS 1.2, as an OpenSSL list; empty = forward-secret defaults.",
    )
    tls_optional_client_certificate: bool = setting(
        "tls.optional_client_certificate",
        Boolean(),
        True,
        "With tls.client_ca, listeners.tls and listeners.wss also accept client certificates; false = only "
        "listeners.mtls does.",
    )
    tls_client_ca: Path | None = setting(
        "tls.client_ca",
        FilePath(),
        "",
        "CA certificates used to verify clients. When set, TLS listeners request a client certificate.",
    )
    tls_crl: Path | None = setting(
        "tls.crl", FilePath(), "", "Revocation lists of tls.client_ca. The gateway's own CA needs none."
    )
    tls_certificate_user: str = setting(
        "tls.certificate_user",
        CERTIFICATE_USER,
        "cn",
        'User name of a client with a certificate: the common name, the first subject alternative name, or "off" for '
        "password authentication.",
    )
