"""Give services access to what the converter has seen: sample payloads, and the memory of ties."""

from typing import final

from gateway.broker.core.model.broker_state import Core
from gateway.broker.features.conversion.state import conversion_of


@final
class ConversionPort:
    def __init__(self, core: Core) -> None:
        state = conversion_of(core)
        self.value_samples = state.value_samples
        self.exact_times = state.exact_times
