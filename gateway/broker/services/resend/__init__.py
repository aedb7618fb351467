"""Queue a period again for a destination. Start with ``service``; a ``job`` is one resend.

The messages come from this gateway's history or another's (``history_source``), or from the log that
``application_log.keep_bytes`` retains (``retained_source``). A destination has one or more queues, which are named by
client id. ``window`` decides how many copies may wait there. A ``rescue`` is the job for a folder that is then
destroyed. ``new_destinations`` is a service of its own, which gives a destination the ``current_values``.
"""
