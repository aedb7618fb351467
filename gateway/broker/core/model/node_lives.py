"""The births and deaths of Sparkplug nodes and devices, until the service that ends their series takes them."""

from typing import Final, final

from gateway.broker.core.model.sparkplug_nodes import KnownBirth

WAITING_MAX: Final = 100_000


@final
class Life:
    """A birth or a death that is in order. ``births`` are those of the node and the devices that it concerns."""

    def __init__(self, topic: str, is_birth: bool, births: list[KnownBirth], utc_ms: int, node_ms: int) -> None:
        self.topic = topic
        self.is_birth = is_birth
        self.births = births
        self.utc_ms = utc_ms  # when the node was born, or was last known to live
        self.node_ms = node_ms  # the same by the node's clock, once that is corrected; 0 = it sends no times
        self.hints: bytes = b""  # that correct the times of its births
        self.outdated_times: list[int] = []  # a birth has dated metrics so, although their series have later rows
        self.last_rows: dict[str, int] = {}  # at a death, the latest time of a value for each birth's topic; 0 = none
        self.next_births: dict[str, Life] = {}  # likewise, the birth that has followed while the death was waiting


@final
class Lives:
    def __init__(self) -> None:
        self.waiting: list[Life] = []

    def add(self, life: Life) -> None:
        if len(self.waiting) < WAITING_MAX:
            self.waiting.append(life)

    def take(self) -> list[Life]:
        taken = self.waiting
        self.waiting = []
        return taken
