"""Number the different readings that one series has under one millisecond: 0, 1, 2 and so on, in order of arrival.

That number is the reading's "tie", and is part of its key in a database. Start with ``rules``.
docs/design/ties.md explains the design.
"""
