"""The features that work inside the core's state machine: uplinks, the conversion to values, and the ports.

Like the core, they are compiled and use no I/O or clock. They import the core, but the core never imports them: it
calls the kinds of session and the converter that ``builtin.FEATURES`` gives to the router. A feature keeps its own
state, which it gets from ``Core.state``.

A port is the class through which a service uses the core. The service gets it with ``router.port(ThePort)``.
"""
