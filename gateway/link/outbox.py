"""The import path of ``gateway.client.sqlite_outbox`` in earlier releases."""

from gateway.client.sqlite_outbox import OutboxError, SqliteOutbox

__all__ = ["OutboxError", "SqliteOutbox"]
