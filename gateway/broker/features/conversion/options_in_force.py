"""Since when the reading options have been the same.

Ties are decided for the values that a message has at its arrival. Other options may find other values and times in it,
so the ties of a message that has waited through a change are counted again at its delivery.
"""

from typing import Final, final
from zlib import crc32

from gateway.common.base.value_options import Options, SourceOptions

OPTIONS_KEY: Final = "ties.options"  # in meta


@final
class OptionsInForce:
    def __init__(self) -> None:
        self._checksum: str = ""  # of the options; "" if they are not known
        self._since: int = 0  # the first log offset that was read with them
        self._destinations_differ: bool = False

    def note(self, of_destinations: set[Options], of_sources: SourceOptions, next_offset: int) -> bool:
        """Take the options of the destinations with exact times, and of the sources. Tell whether they have changed."""
        self._destinations_differ = len(of_destinations) > 1
        lines = sorted([_text_of(options) for options in of_destinations])
        lines += [f"{topic_filter} {_text_of(options)}" for topic_filter, options in of_sources.declared]
        checksum = str(crc32("\n".join(lines).encode()))
        if checksum == self._checksum:
            return False
        self._checksum = checksum
        self._since = next_offset
        return True

    def may_read_otherwise(self, offset: int) -> bool:
        """Tell whether a destination may find other values in a message than those whose ties were decided."""
        return self._destinations_differ or offset < self._since

    def pack(self) -> str:
        return f"{self._checksum} {self._since}"

    def load(self, text: str) -> None:
        """Restore what ``pack`` returned. Any other text leaves nothing known."""
        checksum, _, since = text.partition(" ")
        if since.isdecimal():
            self._checksum = checksum
            self._since = int(since)


def _text_of(options: Options) -> str:
    """Leave out the function ``zone``, which is another object in each run. ``time_zone`` stands for it.

    The text is part of a stored checksum, and the hints are no setting.
    """
    return repr(options._replace(zone=None)).replace(", hints=b''", "")
