"""Read a message of the history as a destination of values does."""

from collections.abc import Iterator
from functools import lru_cache
from typing import Final, final

from gateway.broker.core.model.sparkplug_nodes import Birth
from gateway.broker.core.model.unnamed import Unnamed, bare_topic
from gateway.broker.features.conversion.rules_in_force import Rules
from gateway.broker.features.conversion.sparkplug_births import follows_current_birth
from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.services.nodes.interpreter import Interpreter
from gateway.common.base.carried_decisions import hints_in
from gateway.common.base.source_tags import SPARKPLUG
from gateway.common.base.value_options import Options, with_hints
from gateway.values.model import Result, Value
from gateway.values.reader import read
from gateway.values.sparkplug_metrics import Definitions, Layout, UsualReader, node_clock, read_rows
from gateway.values.tags import Tagging, addresses_of, tagged_values
from sparkplug.topic import node_topic

_TOPICS_CACHED: Final = 4096
_BIRTHS_CACHED: Final = 8
_LAYOUT: Final = Layout("", False, 0)
_DATA: Final = ("NDATA", "DDATA")
_BIRTHS: Final = ("NBIRTH", "DBIRTH")


@final
class StoredValues:
    """With ``only_name``, the other metrics of Sparkplug data may be left out."""

    def __init__(self, only_name: str = "") -> None:
        self.definitions: Definitions | None = None  # of the birth that has named the last message, if it may lack some
        self._only_name = only_name
        self._interpreter = Interpreter()
        self._kind_of = lru_cache(_TOPICS_CACHED)(_kind_of)
        self._definitions_of = lru_cache(_BIRTHS_CACHED)(_read_birth)

    def of(self, stored: StoredMessage, topic: str, rules: Rules) -> Result:
        is_synchronised, kind = stored.clock == "synchronised", self._kind_of(bare_topic(stored.message))
        self.definitions = None
        hints = hints_in(stored.message.props)
        options = with_hints(rules.options, hints)
        if not kind and (stored.message.payload or hints):
            result = read(topic, stored.message.payload, stored.arrived, is_synchronised, options)
        elif kind in _DATA or kind in _BIRTHS:
            only_name = self._only_name if rules.tags is None else ""  # a tag may give that name to any metric
            message = stored.unnamed()
            result = self._read_sparkplug(message, kind, stored.arrived, is_synchronised, options, only_name)
        else:
            return Result()
        result.values = [one for one in tagged_values(rules.tags, result.values) if one.name not in rules.outdated]
        return result

    def pairs(self, stored: StoredMessage, topic: str, rules: Rules) -> Iterator[tuple[Value, Value]]:
        """Yield each stored value as it was read, and with its tag."""
        return ((read, tagged) for read, tagged in self.outcomes(stored, topic, rules) if tagged is not None)

    def outcomes(self, stored: StoredMessage, topic: str, rules: Rules) -> Iterator[tuple[Value, Value | None]]:
        """Like ``pairs``, with None for each value that is not stored."""
        values = self.of(stored, topic, Rules(rules.options, None)).values
        tagging = None if rules.tags is None else Tagging(rules.tags)
        if tagging is not None:
            tagging.begin(addresses_of(values))
        outcomes = ((value, value if tagging is None else tagging.tagged(value)) for value in values)
        return ((read, tagged) for read, tagged in outcomes if tagged is None or tagged.name not in rules.outdated)

    def _read_sparkplug(
        self, message: Unnamed, kind: str, arrived: int, is_synchronised: bool, options: Options, only_name: str
    ) -> Result:
        """As at delivery, the fast reader takes the data that only one birth can name."""
        if kind in _DATA and message.definitions is None and follows_current_birth(message):
            own = [known for known in message.births if known.of_node == (kind == "NDATA")]
            if len(own) == 1 and not own[0].late:
                definitions = self.definitions = self._definitions_of(own[0].birth, own[0].of_node)
                usual = UsualReader(message.payload, definitions, message.received, arrived, is_synchronised, options)
                usual.only_name = only_name
                while not usual.advance():
                    pass
                if not usual.has_failed:
                    return usual.result
        result, named = Result(), self._interpreter.rows(message)
        read_rows(named.rows, _LAYOUT, node_clock(arrived, is_synchronised, options, result), result)
        result.error = named.fault or result.error
        return result


def _kind_of(topic: str) -> str:
    """Return the type of a Sparkplug message, or "" for any other."""
    if not topic.startswith(SPARKPLUG):
        return ""
    found = node_topic(topic)
    return "STATE" if found is None else found.type.value


def _read_birth(birth: Birth, of_node: bool) -> Definitions:
    return Definitions(birth.payload, of_node, _LAYOUT)
