"""Give services access to what the converter has seen: sample payloads, and the memories of ties and hints."""

from typing import final

from gateway.broker.core.model.broker_state import Core
from gateway.broker.features.conversion.exact_times import MARK_KEY
from gateway.broker.features.conversion.state import conversion_of


@final
class ConversionPort:
    def __init__(self, core: Core) -> None:
        state = conversion_of(core)
        self.value_samples = state.value_samples
        self.exact_times = state.exact_times
        self.recent_publishes = core.recent_publishes
        self._core = core
        self.watch = state.watch

    def note_saved_ties(self, mark: str, now: int) -> None:
        """Store the mark of the file that has the memory of ties as it is now. The next decision removes the mark."""
        self.exact_times.is_mark_stored = True
        self._core.open_commit.put_meta(MARK_KEY, mark)
        self._core.commit_lazily(now)
