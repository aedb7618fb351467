"""The history: the original messages in append-only files, from which a resend or an export repeats a period.

To read it, from any process, start with ``reader``. In the broker, ``keeper`` writes it, with ``opening`` for the
start-up, ``room`` for its limits and ``mover`` for the messages that only the queue's log has. The modules from
``frames`` to ``manifest`` are the format, which docs/design/history-format.md describes. ``revisions`` has the
reading options and tags by which each message gives its values.

A message is identified by its log offset. Files and blocks cover ranges of offsets that do not overlap.
"""
