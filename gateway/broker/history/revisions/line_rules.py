"""The rules that a line has sent along with a message."""

import contextlib
from functools import lru_cache
from typing import Final

from gateway.broker.features.conversion.rules_in_force import Rules
from gateway.common.base.line_marks import unpack_rules
from gateway.common.base.value_options import DEFAULTS
from gateway.common.settings.groups.values import zone_named

_CACHED_MAX: Final = 1024
_CACHED_BYTES_MAX: Final = 1024  # of packed rules

_zone_named: Final = lru_cache(_CACHED_MAX)(zone_named)


def rules_of_line(packed: bytes, topic: str) -> Rules:
    """Without any, or with invalid ones, the message is read by the defaults."""
    return (_cached_rules if len(packed) <= _CACHED_BYTES_MAX else _rules)(packed, topic)


def _rules(packed: bytes, topic: str) -> Rules:
    try:
        options, tags = unpack_rules(packed, topic)
    except ValueError:
        return Rules(DEFAULTS, None)
    with contextlib.suppress(ValueError):  # in a zone that is unknown here, a local time gives no time
        options = options._replace(zone=_zone_named(options.time_zone)) if options.time_zone else options
    return Rules(options, tags)


_cached_rules: Final = lru_cache(_CACHED_MAX)(_rules)
