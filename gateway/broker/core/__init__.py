"""The broker's logic, as state machines without I/O, clock, logging or randomness.

It takes packets, store results and the time, and produces bytes to send and batches to write. Start with ``router``,
its entry point. The state is the ``Core`` of ``model.broker_state``, which most functions take first. Uplinks, the
conversion to values and the ports for services are in ``broker.features``, which the core does not import.

The drivers do the I/O: ``broker.net`` for sockets, and ``broker.store.driver`` for the disk. They pass ``now``, which
is monotonic ms everywhere. mypyc compiles these modules, and keeps an ``i64`` in a machine word.
"""
