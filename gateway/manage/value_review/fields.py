"""List the fields of a message for the reviews, with the words that hint at their meaning."""

from typing import Any, Final, final

from gateway.common.base.value_options import Options
from gateway.values import roles
from gateway.values.model import Result
from gateway.values.reader import Reading
from gateway.values.recent import Message
from gateway.values.roles import ID, NAME, VALUE, words_of
from gateway.values.scalars import (
    is_number,
)

LEAVES_MAX: Final = 5000  # the rest of a longer document is taken to be alike
SIBLINGS_MAX: Final = 40
TIME_WORDS: Final = frozenset(
    "time timestamp ts tm date datetime epoch unix utc at clock stamp created updated when received".split()
)
DEVICE_WORDS: Final = frozenset("mac imei eui deveui devaddr serial serialnumber sn hostname clientid".split())
THING_WORDS: Final = frozenset(
    "device dev machine sensor node meter logger thing client gateway gw module entity target host".split()
)
ASSET_WORDS: Final = frozenset(  # unlike an order or a part, these stay the same from message to message
    "site plant facility factory building house room zone line cell tank silo pump motor fan boiler chiller compressor "
    "oven press robot conveyor turbine generator transformer feeder panel inverter battery charger vehicle".split()
)
STATUS_WORDS: Final = frozenset(
    "status state quality qual qly qlty sts stat st valid validity invalid health fault ok good bad flags".split()
)
MACHINE_STATES: Final = frozenset(
    "on off open closed run running idle stop stopped auto manual high low yes no pass".split()
)
UNIT_WORDS: Final = frozenset("unit units uom eu egu".split())
READING_WORDS: Final = frozenset("value val reading result raw measured amount".split())
SCALE_WORDS: Final = frozenset("scale scaler scaling multiplier exponent divisor sf".split())


@final
class Leaf:
    """A field with a single value."""

    def __init__(self, path: list[str], content: Any, siblings: dict[str, Any], in_list: bool) -> None:
        self.key = path[-1]
        self.path = "/".join(path)
        self.content = content
        self.siblings = siblings  # the first fields of its object
        self.in_list = in_list
        self.role = roles.usual_role(self.key)
        self.words = words_of(self.key)
        self.is_value: bool = False  # it was read as a value under its own name
        self.is_in_named_object: bool = False
        self.is_transient: bool = False  # it seems to be new in each message, and so must name no series
        self.never_returns: bool = False  # it keeps changing to new contents, as it also would among many devices

    def address(self) -> str:
        """Return how an option names it. In a list, each item has its own."""
        return self.key if self.in_list else self.path

    def is_beside_value(self) -> bool:
        return any(key != self.key and roles.usual_role(key).kind == VALUE for key in self.siblings)


@final
class Parsed:
    """A message with its values and its fields."""

    def __init__(self, topic: str, message: Message, options: Options) -> None:
        reading = Reading(topic, message.payload, message.arrived, message.synchronised, options)
        self.message = message
        self.result = reading.finish()
        self.document: Any = reading.document if self.result.shape in ("JSON", "delimited text") else None
        self.leaves = _leaves_of(self.document, self.result)


def _leaves_of(document: Any, result: Result) -> list[Leaf]:
    leaves: list[Leaf] = []
    _collect(document, [], False, leaves)
    plain = {(value.name.rpartition("/")[2], value.value) for value in result.values}
    for leaf in leaves:
        leaf.is_value = (leaf.key, leaf.content) in plain
    named = {id(leaf.siblings) for leaf in leaves if leaf.role.kind in (NAME, ID) and not leaf.is_value}
    for leaf in leaves:
        leaf.is_in_named_object = id(leaf.siblings) in named
    return leaves


def _collect(content: Any, path: list[str], in_list: bool, leaves: list[Leaf]) -> None:
    if isinstance(content, list):
        for item in content[:LEAVES_MAX]:
            _collect(item, path, True, leaves)
    elif isinstance(content, tuple) and len(leaves) < LEAVES_MAX:
        siblings = dict(content[:SIBLINGS_MAX])
        for key, inner in content[:LEAVES_MAX]:
            if isinstance(inner, (list, tuple)):
                _collect(inner, [*path, key], in_list, leaves)
            else:
                leaves.append(Leaf([*path, key], inner, siblings, in_list))


def is_suggested(option: str, result: Result) -> bool:
    return any(option in doubt.options for doubt in result.doubts.values())


def is_in_topic(leaf: Leaf, topic: str) -> bool:
    label = str(leaf.content).lower()
    return label in topic.lower().split("/") or (len(label) > 3 and label in topic.lower())


def readings_beside(leaf: Leaf) -> list[str]:
    """Return the keys of the numbers and booleans in the same object whose names suggest no other role."""
    return [
        key
        for key, content in leaf.siblings.items()
        if key != leaf.key
        and (is_number(content) or isinstance(content, bool))
        and roles.usual_role(key) is roles.NO_ROLE
        and (TIME_WORDS | STATUS_WORDS | SCALE_WORDS).isdisjoint(words_of(key))
        and not roles.is_identifier(key)
    ]
