"""Convert the settings and users of mosquitto, EMQX and TBMQ.

Start with ``convert``, which has the result that all importers produce. ``gateway.broker.imports`` takes over
mosquitto's stored messages.

An import must never grant more access than the original did: such a line is refused, or access is closed. A harmless
difference becomes a remark. A realm is a set of listeners with their own users and ACL, and an uplink is Forebay's
bridge.
"""
