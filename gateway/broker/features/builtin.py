"""The features of the broker, for ``Router``. They must exist before it restores the sessions."""

from typing import Final

from gateway.broker.core.model.broker_state import Features
from gateway.broker.features.conversion.converter import ValueConverter
from gateway.broker.features.kinds import KINDS

FEATURES: Final = Features(KINDS, ValueConverter)
