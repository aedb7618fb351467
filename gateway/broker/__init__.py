"""The MQTT broker: the process that accepts, stores and delivers messages.

``server`` starts it and connects its parts: ``net`` has the sockets, ``core`` the protocol logic, and ``store`` the
disk. ``features`` extend the core with uplinks, values and ports, and ``services`` do the I/O of optional features.
``machines`` says whose a topic is, and ``report`` records what each destination has received. ``upgrade`` brings old
data into the present formats. docs/design/architecture.md follows one message through them.
"""
