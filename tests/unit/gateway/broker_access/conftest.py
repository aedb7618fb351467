"""The tests of backups use the store's fixture of a stopped gateway."""

from tests.unit.gateway.broker.store.conftest import data

__all__ = ["data"]
