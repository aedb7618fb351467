"""What the owner of a plant has asked for, and the rows that follow from that. It knows nothing of topic filters."""

import dataclasses
from collections import Counter
from decimal import Decimal
from typing import NamedTuple


class Layout(NamedTuple):
    """The topics of a kind of device, each with its fields. ``{id}`` is the device's own level."""

    name: str
    ids: str  # the form of that level
    client_id: str
    topics: dict[str, tuple[str, ...]]
    typed: tuple[str, ...]  # what an owner may enter for a new device
    later: tuple[str, ...] = ()  # topics with the fields of the first, which it may begin to send one day

    @property
    def is_node(self):
        return self.name == "node"


LAYOUTS = (
    Layout(
        "tasmota",
        "tasmota_5C{:04}",
        "DVES_5C{:04}",
        {"tele/{id}/SENSOR": ("power", "total"), "stat/{id}/RESULT": ("relay",)},
        ("tele/{id}/#", "stat/{id}/#", "tele/{id}/SENSOR", "+/{id}/#"),
        ("info/{id}/STATUS",),
    ),
    Layout(
        "shelly",
        "shellypro3em-a0{:04}",
        "shelly-a0{:04}",
        {"{id}/status/em:0": ("power",), "{id}/status/emdata:0": ("total",)},
        ("{id}/#", "{id}", "{id}/status/em:0"),
    ),
    Layout("wise", "00D0C9FA{:04}", "wise-FA{:04}", {"Advantech/{id}/data": ("ai1", "ai2")}, ("Advantech/{id}/data",)),
    Layout(
        "by_kind",
        "press{}",
        "plc-{}",
        {"plant/data/{id}": ("ai1", "total"), "plant/status/{id}": ("up",)},
        ("plant/data/{id}", "plant/status/{id}", "plant/+/{id}"),
    ),
    Layout(
        "named",
        "mill{}",
        "mill{}",
        {"shop/data/{id}": ("ai1", "total")},
        ("shop/data/{id}", "shop/+/{id}"),
        ("shop/peak/{id}", "shop/data/{id}/max"),
    ),
    Layout("node", "robot{}", "edge{}", {"cell/{id}": ("speed", "total")}, ("cell/{id}",)),
    Layout("flat", "saw{}", "c{}", {"line4/{id}": ("ai1",), "line4/{id}-status": ("up",)}, ("line4/{id}",)),
    Layout(
        "phases",
        "SN{}",
        "meter-{}",
        {"meters/{id}/l1": ("power",), "meters/{id}/l2": ("power",), "meters/{id}/energy": ("total",)},
        ("meters/{id}/#", "meters/{id}/l1"),
    ),
    Layout("sensor", "s{}", "node{}", {"hall/sensors/{id}": ("temp", "hum")}, ("hall/sensors/{id}", "hall/+/{id}")),
)
SENSOR = LAYOUTS[-1]  # all of these share one table, until they get their own


class Tag(NamedTuple):
    name: str
    scale: str = "1"
    unit: str = ""
    is_stored: bool = True


class Row(NamedTuple):
    source: str
    name: str
    value: float | None  # None ends the series
    unit: str


class Device(NamedTuple):
    layout: Layout
    number: int

    @property
    def client_id(self):
        return self.layout.client_id.format(self.number)

    def topic(self, pattern):
        return pattern.format(id=self.layout.ids.format(self.number))

    def fields(self):
        return [(pattern, field) for pattern, fields in self.layout.topics.items() for field in fields]


@dataclasses.dataclass
class Machine:
    name: str
    device: Device
    series: Device  # whose topics its series have,
    prefix: str = ""  # after this
    tags: dict | None = None  # by the field, or by the topic's pattern and the field; None = it has no table
    offsets: dict = dataclasses.field(default_factory=dict)  # of its present device, by the same; before the scale
    last: dict = dataclasses.field(default_factory=dict)  # the values as they were sent, by the same
    login: str = ""  # "" = its name
    later: tuple[str, ...] = ()  # the patterns of the topics that it has begun later
    base: int = 1000  # of the numbers that its device sends

    def topics(self):
        topics = self.device.layout.topics
        return topics | dict.fromkeys(self.later, next(iter(topics.values()))[:1])


class Model:
    def __init__(self):
        self.machines, self.shared, self.rows = [], {}, Counter()

    def tags_of(self, machine):
        if machine.tags is not None:
            return machine.tags
        return self.shared if machine.device.layout is SENSOR else {}

    def row(self, machine, key, sent):
        """Return the row of a value, or None if it is not stored."""
        pattern, field = key
        tags = self.tags_of(machine)
        tag = tags.get(key) or tags.get(field) or Tag(field)
        value = (sent + machine.offsets.get(key, 0)) * Decimal(tag.scale)
        source = machine.prefix + machine.series.topic(pattern)
        return Row(source, tag.name, float(value), tag.unit) if tag.is_stored else None

    def receive(self, machine, key, sent):
        machine.last[key] = sent
        self.rows.update(filter(None, [self.row(machine, key, sent)]))

    def last_rows(self, machines):
        return {(one.name, key): self.row(one, key, sent) for one in machines for key, sent in one.last.items()}

    def follow(self, before, after):
        """A series that loses its value ends, and one that is new or rescaled gets the current value."""
        for key, old in before.items():
            if (new := after[key]) != old:
                if old is not None and (new is None or new[:2] != old[:2]):
                    self.rows[old._replace(value=None)] += 1
                self.rows.update(filter(None, [new]))
