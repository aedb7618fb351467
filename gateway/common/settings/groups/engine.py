"""The settings of an external log engine for APPLICATION clients (docs/advanced/nats-or-kafka.md)."""

import re
from pathlib import Path
from typing import Final

from gateway.common.base.topics import check_filter, split_share
from gateway.common.settings.entry import group, setting
from gateway.common.settings.kinds import Choice, Duration, FilePath, Integer, Size, Strings
from gateway.common.settings.uplink_kinds import Text
from gateway.common.util.hostname import is_host

FILTERS: Final = Strings(
    'a list of topic filters such as ["plant/#"], without $share',
    lambda filter: not split_share(filter)[0] and check_filter(filter, 0),
    least=1,
)


def servers(example: str, schemes: tuple[str, ...] = (), least: int = 1) -> Strings:
    """Return the type of a list of addresses with one of these schemes, or of HOST:PORT if there are none."""
    before = f"(?:{'|'.join(schemes)})://" if schemes else ""
    pattern = re.compile(before + r"(?:\[[0-9A-Fa-f:.]+\]|([^\s:/,@\[\]]+)):(\d{1,5})")

    def is_address(item: str) -> bool:
        found = pattern.fullmatch(item)
        return found is not None and 0 < int(found[2]) < 65536 and (not found[1] or is_host(found[1]))

    return Strings(f'a list of addresses such as ["{example}"]', is_address, least)


@group("Log engine")
class EngineSettings:
    application_log_engine: str = setting(
        "application_log.engine",
        Choice("sqlite", "nats", "kafka"),
        "sqlite",
        "Storage engine of the APPLICATION log: the local store, NATS JetStream or Kafka.",
        restart=True,
    )
    application_log_capture: list[str] = setting(
        "application_log.capture",
        FILTERS,
        ["#"],
        "Topics that APPLICATION sessions read from the external engine. Other topics use the local store.",
        restart=True,
    )
    application_log_engine_timeout: int = setting(
        "application_log.engine_timeout",
        Duration(1),
        "5s",
        "Response timeout of the engine. While it is down, messages are queued in the local store.",
        restart=True,
    )
    application_log_engine_user: str = setting(
        "application_log.engine_user",
        Text("a user name, or none", re.compile(r"[^\s]*")),
        "",
        "User name for authentication to the engine.",
        restart=True,
    )
    application_log_engine_password_file: Path | None = setting(
        "application_log.engine_password_file",
        FilePath(),
        "",
        "File with the engine user's password. Like the TLS files, it is read on every connect.",
        restart=True,
    )
    application_log_engine_ca: Path | None = setting(
        "application_log.engine_ca",
        FilePath(),
        "",
        "CA certificates used to verify the engine's servers; empty = system CAs.",
        restart=True,
    )
    application_log_engine_cert: Path | None = setting(
        "application_log.engine_cert",
        FilePath(),
        "",
        "Client certificate presented to the engine.",
        restart=True,
    )
    application_log_engine_key: Path | None = setting(
        "application_log.engine_key",
        FilePath(),
        "",
        "Private key of application_log.engine_cert.",
        restart=True,
    )
    application_log_nats_servers: list[str] = setting(
        "application_log.nats.servers",
        servers("nats://127.0.0.1:4222", ("nats", "tls")),
        ["nats://127.0.0.1:4222"],
        "Servers of the NATS cluster; tls:// = TLS.",
        restart=True,
    )
    application_log_nats_stream: str = setting(
        "application_log.nats.stream",
        Text("letters, digits, - and _", re.compile(r"[A-Za-z0-9_-]{1,64}")),
        "FOREBAY",
        "Name of the stream, and first token of its subjects; the same at all gateways that share applications.",
        restart=True,
    )
    application_log_nats_replicas: int = setting(
        "application_log.nats.replicas",
        Integer(1, 5),
        3,
        "Number of stream replicas.",
        restart=True,
    )
    application_log_nats_max_bytes: int = setting(
        "application_log.nats.max_bytes",
        Size(words={"unlimited": 0}),
        "unlimited",
        "Maximum size of the stream. When it is full, new messages are queued in the local store.",
        restart=True,
    )
    application_log_nats_monitors: list[str] = setting(
        "application_log.nats.monitors",
        servers("http://127.0.0.1:8222", ("http", "https"), 0),
        [],
        "NATS monitoring URLs, used to check that the servers sync each message to disk.",
        restart=True,
    )
    application_log_nats_creds: Path | None = setting(
        "application_log.nats.creds",
        FilePath(),
        "",
        "Credentials file (.creds) in place of user and password.",
        restart=True,
    )
