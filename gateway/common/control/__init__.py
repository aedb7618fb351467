"""The commands of the broker's control socket, with the types of their arguments and results. Start with ``commands``.

The broker's handlers are in ``gateway/broker/server/control_api.py`` and in its services.
"""
