"""Optional features that run on the broker's event loop, and are imported only when the settings need them.

Start with ``base.Service`` and ``registry``. ``decoded`` is a short example.

A service uses the core through a port of ``broker.features``. ``Turn`` gives it the router and the monotonic time in
ms; after changing the core, it calls ``turn.touch()`` so that the output is sent and committed. A stream is a service's
own queue on disk.

A row is a key with its data in the store's state table, where services keep their state: ``Context.keep``
writes one with the next commit. A row of the settings is one table of a list, such as an ``[[uplink]]``. While
``context.held`` is set (safe mode, or a read-only disk), no service sends messages. ``log.noise(kind, text)`` logs with
a rate limit for each kind, and ``log.defect`` logs a bug.
"""
