"""Read a store without its writer, as a resend or another process does. Start with ``log_reader``.

A segment is a row of the message log, and its target list counts its messages for each queue. A queue has settled all
offsets up to its cursor, and those in ``ahead``. Its "sid", modulo PRIORITY_SID_STEP, is the stored id of its session.
The "history" is the delivered messages that stay in the log. Commits that only the journal has are "pending".
"""
