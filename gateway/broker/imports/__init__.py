"""Take over the sessions and messages that mosquitto has stored.

``mosquitto_db`` reads the file, and ``mosquitto_state`` copies its contents into the core. ``table`` has the records
and errors that this package shares with ``gateway.manage.imports``, which converts other brokers' settings.
"""
