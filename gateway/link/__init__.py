"""The documented import path of the client's SQLite outbox."""
