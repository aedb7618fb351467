"""Give the core the Sparkplug interpreter. It is imported at its first use, because protobuf takes much RAM."""

from functools import cached_property
from typing import final

from gateway.broker.core.model.unnamed import Named, Unnamed
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.services.base import Context
lazy from gateway.broker.services.nodes.interpreter import Interpreter, awaits_birth


def install_decoder(context: Context) -> None:
    guard = _Guard(context)
    context.turn.router.port(BridgePort).set_decoder(guard.decode, guard.excerpt, guard.awaits_birth)


@final
class _Guard:
    """Keeps a defect that one message provokes from blocking its queue."""

    def __init__(self, context: Context) -> None:
        self._context = context

    @cached_property
    def _interpreter(self) -> Interpreter:
        return Interpreter()

    def decode(self, message: Unnamed) -> Named:
        try:
            found = self._interpreter.rows(message)
            if found.undefined:
                self._context.request_definitions(found.unnamed, dict.fromkeys(found.undefined, message.offset))
            elif found.unnamed:
                self._context.request_rebirth(found.unnamed)
        except Exception as error:
            self._context.log.defect("Sparkplug values", error)
            return Named([], f"internal error: {type(error).__name__}")
        return Named(found.rows, found.fault)

    def excerpt(self, message: Unnamed) -> bytes:
        try:
            return self._interpreter.definitions(message).payload
        except Exception as error:
            self._context.log.defect("Sparkplug values", error)
            return b""

    def awaits_birth(self, message: Unnamed, now: int) -> bool:
        try:
            return awaits_birth(message, now)
        except Exception as error:
            self._context.log.defect("Sparkplug values", error)
            return False
