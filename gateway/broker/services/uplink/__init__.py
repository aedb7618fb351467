"""Open and watch the connections of uplinks to other brokers.

Start with ``uplinks``, which runs one ``supervisor`` for each. The MQTT side is in ``gateway.broker.features.uplink``.

Terms:
- A ``row`` is an uplink's settings. An "address" is one of its brokers, often given by its index; 0 is preferred. A
  "place" is a broker's HOST:PORT, which a ``Login`` has as ``remote``.
- A ``Link`` is one connection: its socket, ``held``, and its ``login``. It is an "attempt" until its CONNACK.
- A heartbeat ("beat") is a message that the uplink publishes to itself through the remote broker.
- A "visit" is a short connection to a session that an earlier connection has left subscribed, at a fallback or a
  removed address. It collects the messages that are queued there.
- The ``Site`` is what all uplinks share. The ``port`` is the core's side, which reports ``Event``s and an uplink's
  counters, its ``Activity``. Times are monotonic ms, and ``FAR`` means never.
"""
