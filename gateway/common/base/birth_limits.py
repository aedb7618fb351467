"""How long the Sparkplug data that precedes its node's births waits for them. The manual states these limits."""

from typing import Final

BIRTH_OVERDUE_MS: Final = 300_000  # until the connected node has sent nothing from its buffer for so long
BIRTH_WAIT_MS_MAX: Final = 21_600_000  # at most so long after its own arrival
DEVICE_BIRTH_MS: Final = 15_000  # after the NBIRTH, so long for its DBIRTH
BIRTH_MISSED_MS: Final = 60_000  # without a message from its buffer, after which the health names the node
BUFFERED_MS: Final = 5000  # data that is older by the node's clock comes from its buffer
