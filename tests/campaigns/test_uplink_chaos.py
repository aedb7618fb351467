"""An uplink carries 2,000 messages/s at QoS 1 through random failures: nothing is lost and order is kept. Only messages
in flight at a disconnect, or acknowledged just before a kill, are duplicated.

FOREBAY_CHAOS_S sets the duration per remote (default 12 s; the campaign takes 150), FOREBAY_SEED the random
seed.
"""

import os
import random
import ssl
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final, final

import pytest
import trustme

from gateway.broker_access.control_client import ask
from tests.support.process.harness import Broker, Mosquitto, Server
from tests.support.process.waiting import wait_for
from tests.system.flow import Sink, Source
from tests.system.netspace import Namespace, private_network
from tests.system.relay import Relay, faults

SECONDS = float(os.environ.get("FOREBAY_CHAOS_S", "12"))
SEED = int(os.environ.get("FOREBAY_SEED", "1"))
RATE: Final = 2000
WINDOW: Final = 32  # of the uplink
PATIENCE_S: Final = 60.0
CAUGHT_UP_MESSAGES: Final = 1000  # 10 s at the lowest pace
TOPIC: Final = "line/7/data"


@final
class UplinkPath:
    """The gateway with its uplink, the relay in front of the broker at the far end, and that broker."""

    def __init__(self, stack: ExitStack, folder: Path, kind: str, chance: random.Random) -> None:
        self.chance, self.folder = chance, folder
        self.space = stack.enter_context(Namespace(os.getpid() % 16_384))
        self.ca = trustme.CA()
        self.ca.cert_pem.write_to_path(str(folder / "ca.pem"))
        self.certificates = 0
        self.renew()
        self.remote: Server = Broker(folder / "far") if kind == "gateway" else Mosquitto(folder / "far")
        with self.space.inside():
            stack.enter_context(self.remote)
        self.relay = Relay(self.space.host, self.remote.port, self._tls(), self.space.inside)
        stack.enter_context(self.relay)
        config = folder / "near.toml"
        config.write_text(self._settings())
        self.gateway = Broker(folder / "near", arguments=["--config", str(config)])
        stack.enter_context(self.gateway)

    def _tls(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.ca.issue_cert(self.space.host).configure_cert(context)
        self.ca.configure_trust(context)
        context.verify_mode = ssl.CERT_REQUIRED
        return context

    def _settings(self) -> str:
        return f"""
            [[uplink]]
            name = "far"
            addresses = ["mqtts://{self.space.host}:{self.relay.port}"]
            rules = [{{ direction = "out", filter = "line/#", remote_prefix = "site/" }}]
            ca = "{self.folder}/ca.pem"
            cert = "{self.folder}/cert.pem"
            key = "{self.folder}/key.pem"
            keep_alive = 1
            heartbeat = 2
            subscriber_wait = "3s"  # each kill of mosquitto loses the session
            max_inflight = {WINDOW}
        """

    # what can go wrong

    def renew(self) -> None:
        """Replace the certificate, one file at a time."""
        self.certificates += 1
        mine = self.ca.issue_cert("gateway", common_name=f"gateway-{self.certificates}")
        for part, pem in (("key", mine.private_key_pem), ("cert", mine.cert_chain_pems[0])):
            pem.write_to_path(str(self.folder / "fresh.pem"))
            (self.folder / "fresh.pem").replace(self.folder / f"{part}.pem")

    def cut(self) -> None:
        self.relay.cut()

    def blackhole(self) -> None:
        for_s = self.chance.uniform(0.5, 4)
        if not self.space.real:
            self.relay.freeze(True)
            time.sleep(for_s)
            self.relay.freeze(False)
            return
        self.space.blackhole(answers_only=self.chance.random() < 0.5)
        time.sleep(for_s)
        self.space.restore()

    def kill_remote(self) -> None:
        self.remote.kill9()
        time.sleep(self.chance.choice([0, 0.5]))
        with self.space.inside():
            self.remote.start()

    def kill_gateway(self) -> None:
        self.gateway.kill9()
        time.sleep(self.chance.choice([0, 0.5]))
        self.gateway.start()

    def hammer(self) -> list[str]:
        """Inject each fault once in any order, then random faults until the time is up."""
        faults: list[Callable[[], None]] = [self.cut, self.blackhole, self.kill_remote, self.kill_gateway, self.renew]
        due = self.chance.sample(faults, len(faults))
        told: list[str] = []
        end = time.monotonic() + SECONDS
        while due or time.monotonic() < end:
            time.sleep(self.chance.uniform(0.3, 1.5))
            fault = due.pop() if due else self.chance.choice(faults)
            told.append(fault.__name__)
            fault()
        return told

    def row(self) -> dict[str, object]:
        rows: list[dict[str, object]] = ask(self.gateway.data_dir / "control.sock", {"cmd": "uplinks"})
        return rows[0]

    def has_caught_up(self) -> bool:
        """The pace follows the live traffic, so the source must keep sending until the backlog is nearly gone."""
        return self.row()["queue_messages"] < CAUGHT_UP_MESSAGES

    def drained(self) -> bool:
        row = self.row()
        return row["state"] == "forwarding" and not row["queue_messages"] and not row["inflight"]


@contextmanager
def site(folder: Path, kind: str) -> Iterator[UplinkPath]:
    with private_network(), ExitStack() as stack:
        yield UplinkPath(stack, folder, kind, random.Random(SEED))


@pytest.mark.timeout(4 * PATIENCE_S + 3 * SECONDS)
@pytest.mark.parametrize("rate", [500, RATE])
def test_uplink_to_mosquitto_loses_nothing_under_random_faults(tmp_path: Path, rate: int) -> None:
    """A message counts as delivered once mosquitto has acknowledged it, because mosquitto itself can lose messages when
    it is killed.
    """
    print("seed", SEED)
    with site(tmp_path, "mosquitto") as here:
        with Source(here.gateway.port, TOPIC, rate) as source:
            told = here.hammer()
            wait_for(here.has_caught_up, "the uplink does not catch up", PATIENCE_S)
            count = source.finish(PATIENCE_S)
            wait_for(here.drained, "the uplink is not drained", PATIENCE_S)
        found = faults(here.relay.passed(), count, WINDOW, source.repeated, told.count("kill_gateway"))
        assert not found, "\n".join([f"seed {SEED}", str(told), *found, here.gateway.log()[-3000:]])


@pytest.mark.timeout(4 * PATIENCE_S + 3 * SECONDS)
def test_uplink_to_another_gateway_loses_nothing_under_random_faults(tmp_path: Path) -> None:
    """A subscriber at the remote gateway gets all messages too."""
    print("seed", SEED)
    with site(tmp_path, "gateway") as here, ExitStack() as stack:
        with here.space.inside():
            sink = stack.enter_context(Sink("127.0.0.1", here.remote.port, "site/#", here.space.inside))
        with Source(here.gateway.port, TOPIC, RATE) as source:
            told = here.hammer()
            wait_for(here.has_caught_up, "the uplink does not catch up", PATIENCE_S)
            count = source.finish(PATIENCE_S)
            wait_for(here.drained, "the uplink is not drained", PATIENCE_S)
        found = faults(here.relay.passed(), count, WINDOW, source.repeated, told.count("kill_gateway"))
        wait_for(lambda: len(set(sink.numbers)) >= count, "the subscriber has not got it all", PATIENCE_S)
        first = list(dict.fromkeys(sink.numbers))
        if first != list(range(count)):
            found.append("the subscriber got them in another order")
        assert not found, "\n".join([f"seed {SEED}", str(told), *found, here.gateway.log()[-3000:]])
