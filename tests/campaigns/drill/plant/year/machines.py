"""Machines that change in the course of a year. Each value must get the name of its tag."""

import json
import ssl
from pathlib import Path
from typing import Final, final

from cryptography import x509

from tests.campaigns.drill.plant.devices import Device, EdgeNode
from tests.campaigns.drill.plant.facts import SPARKPLUG, source_of
from tests.support.mqtt import wire_format as mqtt
from tests.support.sparkplug import spb_bytes as spb

NO_CHECK_TIME: Final = 0x200000  # a flag of OpenSSL, which reads the real clock
_REBIRTH: Final = spb.chunk(1, b"Node Control/Rebirth") + spb.number(4, 11) + spb.number(14, 0)


class Tagged(Device):
    tags: tuple[str, ...] = ("force", "speed", "torque")  # no counter, since each birth has the value 0

    def replace_tag(self, name: str) -> None:
        """The other tags move up, and so get other aliases."""
        self.tags = (*self.tags[1:], name)

    def _read_tags(self, topic: str) -> dict[str, int]:
        values = {}
        for name in self.tags:
            values[name] = self._next_id()
            self._note(values[name], topic)
            source = f"uns/{source_of(topic)}/_/{name}" if topic.startswith(SPARKPLUG) else topic
            self._facts.values[-1].series = source, name
        return values


@final
class Press(Tagged):
    """Publishes JSON. With an ``order``, its topic ends with that number."""

    hall = "plant"
    order = 0
    is_dated = True
    _valid_until_ms = 0

    @property
    def declaration(self) -> str:
        return f"--topic {self.hall}/{self.name}/#"

    def measure(self, padding: bytes = b"") -> None:
        topic = f"{self.hall}/{self.name}/{self.order or 'data'}"
        values = self._read_tags(topic)
        document: dict[str, object] = {**values}
        if self.is_dated:
            document["timestamp"] = self._clock.true_ms()
        if padding:
            document["image"] = padding.decode()
        self._publish(topic, json.dumps(document).encode(), 1, list(values.values()))

    def install_certificate(self, authority: Path) -> None:
        file = authority / "issued" / f"{self.name}.crt"
        self.tls = ssl.create_default_context(cafile=authority / "ca.crt")
        self.tls.verify_flags |= NO_CHECK_TIME
        self.tls.load_cert_chain(file, file.with_suffix(".key"))
        self._valid_until_ms = 1000 * x509.load_pem_x509_certificate(file.read_bytes()).not_valid_after_utc.timestamp()
        self.close()

    def connect(self) -> bool:
        """With an expired certificate, it stays away as if it were refused."""
        has_expired = self.tls is not None and self._clock.true_ms() > self._valid_until_ms
        return has_expired or super().connect()


@final
class Cell(Tagged, EdgeNode):
    """A Sparkplug node whose data has only aliases."""

    @property
    def declaration(self) -> str:
        return f"--node {self.group}/{self.name}"

    def _birth(self) -> None:
        metrics = [spb.metric(name, alias=alias) for alias, name in enumerate(self.tags, 1)]
        birth = spb.nbirth(self._bd_seq, 0, self._clock.true_ms(), _REBIRTH, *metrics)
        self._seq = 0
        self.send(mqtt.publish(self._topic("NBIRTH"), birth))

    def measure(self, padding: bytes = b"") -> None:
        topic, self._seq = self._topic("NDATA"), (self._seq + 1) % 256
        metrics = [spb.metric(value=id, alias=alias) for alias, id in enumerate(self._read_tags(topic).values(), 1)]
        if self.skip:
            self.skip -= 1
        else:
            self.send(mqtt.publish(topic, spb.payload(*metrics, time=self._clock.true_ms(), seq=self._seq)))
