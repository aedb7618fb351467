"""End a series with a row of bad quality when it loses its value, and give a new or rescaled series its current value.

Start with ``service`` and ``lost_sources``, which notice such changes. ``last_rows`` finds the series in stored
messages, which ``stored_values`` reads. ``end_messages`` and ``first_rows`` make the messages.
"""
