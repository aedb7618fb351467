"""Tell apart the different readings that a device sends under one millisecond: 0, 1, 2 and so on, in order of arrival.

That number is the reading's "tie", and is part of the key of its rows in a database. Start with ``rule``.
docs/design/ties.md explains the design.
"""
