"""The rules that a line has sent along with a message."""

import contextlib
from functools import lru_cache
from typing import Final

from gateway.broker.features.conversion.rules_in_force import Rules
from gateway.common.base.line_marks import unpack_rules
from gateway.common.base.value_options import DEFAULTS
from gateway.common.settings.groups.values import zone_named

# Packed rules up to each size are cached, and the larger they are, the fewer of them.
_SMALL_BYTES, _SMALL_MAX = 256, 1024
_MEDIUM_BYTES, _MEDIUM_MAX = 8192, 64
_ZONES_MAX: Final = 64

_zone_named: Final = lru_cache(_ZONES_MAX)(zone_named)


def rules_of_line(packed: bytes, topic: str) -> Rules:
    """Without any, or with invalid ones, the message is read by the defaults."""
    if len(packed) <= _SMALL_BYTES:
        return _small_rules(packed, topic)
    return _medium_rules(packed, topic) if len(packed) <= _MEDIUM_BYTES else _rules(packed, topic)


def _rules(packed: bytes, topic: str) -> Rules:
    try:
        options, tags = unpack_rules(packed, topic)
    except ValueError:
        return Rules(DEFAULTS, None)
    with contextlib.suppress(ValueError):  # in a zone that is unknown here, a local time gives no time
        options = options._replace(zone=_zone_named(options.time_zone)) if options.time_zone else options
    return Rules(options, tags)


_small_rules: Final = lru_cache(_SMALL_MAX)(_rules)
_medium_rules: Final = lru_cache(_MEDIUM_MAX)(_rules)
