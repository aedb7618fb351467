"""Real external log engines for the tests: NATS servers, built once from a Go module, and Kafka, run from its jars."""

import functools
import itertools
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final, Protocol, final

from tests.support.peers import toolchains
from tests.support.peers.cache import CACHE
from tests.support.peers.go import go
from tests.support.peers.kafka import missing as no_kafka
from tests.support.peers.kafka import shared as kafka
from tests.support.process.harness import Server, free_port

NATS_VERSION: Final = "v2.15.4"
APPLICATIONS: Final = "app-*=application,sink=application"
KINDS: Final = ("sqlite", "nats", "kafka")
_NUMBERS: Final = itertools.count(1)


@functools.cache
def nats_binary(version: str = NATS_VERSION) -> tuple[str, str]:
    """Return the path of nats-server, or why it is unavailable. It is built with Go into a cache."""
    there = CACHE / "nats" / version / "nats-server"
    if there.exists():
        return str(there), ""
    if why := toolchains.missing("go"):
        return "", f"nats-server cannot be built: {why}"
    module = f"github.com/nats-io/nats-server/v2@{version}"
    try:
        there.parent.mkdir(parents=True, exist_ok=True)
        go(there.parent, "install", module, GOBIN=str(there.parent))
    except (OSError, subprocess.SubprocessError) as error:
        return "", f"nats-server cannot be built: {getattr(error, 'stderr', '') or error}"
    return str(there), ""


@final
class NatsServer(Server):
    """One nats-server with JetStream. ``cluster`` has the ports of all servers in the cluster; ``number`` is this
    server's index.
    """

    def __init__(
        self,
        data_dir: Path,
        cluster: Sequence[int] = (),
        number: int = 0,
        sync: str = "always",
        binary: str = "",
        port: int | None = None,
        lines: str = "",
    ) -> None:
        super().__init__(data_dir, port)
        self.monitor_port = free_port()
        self.cluster, self.number, self.sync, self.lines = list(cluster), number, sync, lines
        self.binary = binary or nats_binary()[0]

    def command(self) -> list[str]:
        self.data_dir.mkdir(parents=True, exist_ok=True)
        text = f"""
            server_name: n{self.number}
            listen: "127.0.0.1:{self.port}"
            http: "127.0.0.1:{self.monitor_port}"
            jetstream {{ store_dir: "{self.data_dir}/js" {f", sync_interval: {self.sync}" if self.sync else ""} }}
            {self.lines}
        """
        if self.cluster:
            routes = ", ".join(f'"nats://127.0.0.1:{port}"' for port in self.cluster)
            here = self.cluster[self.number]
            text += f'cluster {{ name: c, listen: "127.0.0.1:{here}", routes: [{routes}] }}\n'
        config = self.data_dir / "nats.conf"
        config.write_text(text)
        return [self.binary, "-c", str(config)]

    @property
    def url(self) -> str:
        return f"nats://127.0.0.1:{self.port}"


def nats_cluster(folder: Path, size: int = 3) -> list[NatsServer]:
    """Return the servers of a cluster, not yet started."""
    ports = [free_port() for _ in range(size)]
    return [NatsServer(folder / f"nats{number}", ports, number) for number in range(size)]


def nats_settings(servers: Sequence[NatsServer], **more: object) -> dict[str, object]:
    """Return gateway settings for this engine. Client ids that begin with app- are APPLICATION clients."""
    return {
        "application_log.engine": "nats",
        "application_log.nats.servers": ",".join(server.url for server in servers),
        "application_log.nats.monitors": ",".join(f"http://127.0.0.1:{server.monitor_port}" for server in servers),
        "application_log.nats.replicas": len(servers),
        "client_type": APPLICATIONS,
        **more,
    }


class EngineRig(Protocol):
    """One kind of engine, for the contract tests that all engines must pass."""

    outside: bool  # a server beside the gateway, that can be killed
    single: bool  # each message is settled by itself, whatever is settled before and behind it
    trims: bool  # what every application has settled goes from the log soon
    servers: Sequence[Server]  # beside the gateway

    def settings(self) -> dict[str, object]: ...
    def start(self) -> None: ...
    def kill9(self) -> None: ...
    def close(self) -> None: ...


@final
class SqliteRig:
    outside, single, trims = False, True, True
    servers: Sequence[Server] = ()

    def settings(self) -> dict[str, object]:
        return {"client_type": APPLICATIONS}

    def start(self) -> None: ...
    def kill9(self) -> None: ...
    def close(self) -> None: ...


@final
class NatsRig:
    outside, single, trims = True, True, True

    def __init__(self, folder: Path) -> None:
        self._server = NatsServer(folder / "nats")
        self.servers: Sequence[Server] = [self._server]

    def settings(self) -> dict[str, object]:
        return nats_settings([self._server])

    def start(self) -> None:
        self._server.start()

    def kill9(self) -> None:
        self._server.kill9()

    def close(self) -> None:
        self._server.kill9()


@final
class KafkaRig:
    """Uses the shared Kafka server, with its own topic prefix."""

    outside, single, trims = True, False, True

    def __init__(self) -> None:
        self.server = kafka()
        self.servers: Sequence[Server] = [self.server]
        self.prefix = f"rig{next(_NUMBERS)}."

    def settings(self) -> dict[str, object]:
        return {
            "application_log.engine": "kafka",
            "application_log.engine_timeout": "2s",
            "application_log.kafka.servers": self.server.address,
            "application_log.kafka.prefix": self.prefix,
            "client_type": APPLICATIONS,
        }

    def start(self) -> None:
        if not self.server.running():
            self.server.start()

    def kill9(self) -> None:
        self.server.kill9()

    def close(self) -> None: ...


def engine_rig(kind: str, folder: Path) -> tuple[EngineRig | None, str]:
    """Return an engine that is not started yet, or why it is unavailable."""
    if kind == "sqlite":
        return SqliteRig(), ""
    if kind == "nats":
        _, why = nats_binary()
        return (None, why) if why else (NatsRig(folder), "")
    if kind == "kafka":
        why = no_kafka()
        return (None, why) if why else (KafkaRig(), "")
    raise ValueError(kind)


def nats_version(binary: str) -> str:
    """Return the nats-server version, such as ``2.12.15``."""
    shown = subprocess.run([binary, "--version"], capture_output=True, text=True, check=True, timeout=30).stdout
    return shown.split()[-1].removeprefix("v")


if __name__ == "__main__":
    sys.exit(nats_binary()[1] or None)
