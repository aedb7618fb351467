"""End a series with a row of bad quality when its tag is removed or renamed, or its machine is retired.

Start with ``service``, which notices these changes. ``last_rows`` finds the series in stored messages, which
``stored_values`` reads, and ``end_messages`` makes the messages that end them.
"""
