"""Give services access to what the converter has seen: sample payloads, and the memories of ties and hints."""

from typing import final

from gateway.broker.core.model.broker_state import Core
from gateway.broker.features.conversion.exact_times import MARK_KEY
from gateway.broker.features.conversion.hints import LEARNED_KEY
from gateway.broker.features.conversion.plain_values import put_rows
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
        self.has_learned_history = state.has_learned_history

    def has_earlier_messages(self) -> bool:
        return self._core.log.next_offset > 1

    def note_learned_history(self, now: int) -> None:
        """Store what the watch has learned from the history, and that it need not do so again."""
        self._core.open_commit.put_meta(LEARNED_KEY, 1)
        if self.watch.unsaved:
            put_rows(self._core, self.watch.take_unsaved(), now)

    def note_saved_ties(self, mark: str, now: int) -> None:
        """Store the mark of the file that has the memory of ties as it is now. The next decision removes the mark."""
        self.exact_times.is_mark_stored = True
        self._core.open_commit.put_meta(MARK_KEY, mark)
        self._core.commit_lazily(now)
