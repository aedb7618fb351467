"""The queues and the machines of the gateway, under the names that their owner gave them."""

from contextvars import ContextVar
from typing import Final

from gateway.common.base.destinations import DEAD_LETTERS, describe, kind_of, output_name, uplink_name
from gateway.common.settings.table import Settings
from gateway.manage.delivery.destination_names import label_of

_settings: Final[ContextVar[Settings | None]] = ContextVar("settings", default=None)


def use_settings(settings: Settings) -> None:
    """Set the declarations for the rest of this request."""
    _settings.set(settings)


def named(client_id: str) -> str:
    """Return a destination's name. The client id of a dead-letter queue stays, since it is also its page's title."""
    if kind_of(client_id) == DEAD_LETTERS:
        return client_id
    if name := output_name(client_id) or uplink_name(client_id):
        return name
    settings = _settings.get()
    return describe(client_id).label if settings is None else label_of(client_id, settings)


def labels() -> dict[str, str]:
    """Return the labels of the machines that have one, by each of their names."""
    settings = _settings.get()
    return {} if settings is None else settings.machines.labels()
