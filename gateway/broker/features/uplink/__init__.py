"""The MQTT side of an uplink, which is a connection that the gateway opens to another broker.

Start with ``policy`` and ``handshake``. ``gateway.broker.services.uplink`` opens the sockets. See
docs/design/uplinks.md.
"""
