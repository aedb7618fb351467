"""The settings of an external log engine for APPLICATION clients (docs/how-to/use-nats-or-kafka.md)."""

import json
import re
from pathlib import Path
from typing import Final, final

from gateway.core.base.topics import check_filter, split_share
from gateway.settings.entry import group, setting
from gateway.settings.kinds import Choice, Duration, FilePath, Integer, Size, listed
from gateway.settings.uplink_kinds import Text
from gateway.util.hostname import is_host


@final
class Filters:
    """A list of topic filters, none of them shared."""

    allowed = 'a list of topic filters such as ["plant/#"], without $share'

    def parse(self, value: object) -> list[str]:
        if not isinstance(value, list) or not value:
            raise ValueError
        return [self._one(item) for item in value]

    def _one(self, item: object) -> str:
        if not isinstance(item, str) or split_share(item)[0] or not check_filter(item, 0):
            raise ValueError
        return item

    def from_text(self, text: str) -> object:
        return listed(text)

    def show(self, value: object) -> str:
        return json.dumps(value)


@final
class Servers:
    """A list of addresses with one of these schemes, or HOST:PORT if there are none. As text, separated by commas."""

    def __init__(self, example: str, schemes: tuple[str, ...] = (), least: int = 1) -> None:
        self.allowed = f'a list of addresses such as ["{example}"]'
        before = f"(?:{'|'.join(schemes)})://" if schemes else ""
        self._pattern: Final = re.compile(before + r"(?:\[[0-9A-Fa-f:.]+\]|([^\s:/,@\[\]]+)):(\d{1,5})")
        self._least = least

    def parse(self, value: object) -> list[str]:
        if not isinstance(value, list) or len(value) < self._least:
            raise ValueError
        for item in value:
            found = self._pattern.fullmatch(item) if isinstance(item, str) else None
            if found is None or not 0 < int(found[2]) < 65536 or (found[1] and not is_host(found[1])):
                raise ValueError
        return list(value)

    def from_text(self, text: str) -> object:
        return listed(text)

    def show(self, value: object) -> str:
        return json.dumps(value)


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
        Filters(),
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
        Servers("nats://127.0.0.1:4222", ("nats", "tls")),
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
        Servers("http://127.0.0.1:8222", ("http", "https"), 0),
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
