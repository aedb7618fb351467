"""The broker's sockets: TCP, TLS and WebSocket listeners, and the local control socket.

Start with ``listeners`` and ``connection``, which moves bytes between a socket and the core. ``control`` serves the
control socket, which other processes call through ``gateway.broker_access``. ``small_client`` is the MQTT client
of Forebay's own processes and checks.

The ``Router`` is the entry point of the core, and a ``Connection`` (``client``) the core's state of one connection,
whose ``link`` is the ``MqttProtocol`` here. A ``Turn`` does the work at the end of an event-loop iteration, and
``turn.touch()`` asks for it. A "realm" is a listener's set of users and ACL rules. ``now`` is monotonic ms.
"""
