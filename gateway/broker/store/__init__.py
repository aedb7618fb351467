"""The broker's disk: a journal and an SQLite database, with a writer and a reader thread.

Start with ``sqlite.Store``. ``driver`` passes batches from the core to ``writer``. See docs/design/store-format.md.

A batch is the changes of one commit. A small one goes to the journal first, and is "pending" until a flush moves it to
SQLite. A segment is a row of the message log.

A checkpoint copies SQLite's write-ahead log into the database file. A "salvage" rebuilds a damaged database from what
can be read. Rows of "history" have delivered messages that no queue needs, so they may wait in RAM. A "span" is a
summary of several rows, which speeds up the next start. The "clock stamp" is the time that is stored once a minute.

``min_reader`` in the table ``meta`` is the database's format. Only JOURNALED is written, but all are read.
``reading()`` turns the SQLite errors of a failed disk read into ReadError, and ``retrying`` repeats an action after
one. A batch has messages if its ``segment_id`` is not 0; its ``dead_segments`` are the rows to delete.
"""
