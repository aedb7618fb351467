"""The documented import path of ``gateway.client.sqlite_outbox``."""

from gateway.client.sqlite_outbox import OutboxError, SqliteOutbox

__all__ = ["OutboxError", "SqliteOutbox"]
