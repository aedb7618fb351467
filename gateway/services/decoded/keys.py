"""The names under which decoded topics keep their state."""

from typing import Final

STREAM: Final = "decoded"
POSITION_KEY: Final = "decoded position"  # rows of the bridge's table
PREFIX_KEY: Final = "decoded prefix"
