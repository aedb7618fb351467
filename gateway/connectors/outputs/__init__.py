"""The process of an output: a declared collector that stores values in InfluxDB or PostgreSQL.

The broker sends it each message as line protocol. Start with ``delivery``, which decides when a message is
acknowledged. ``database`` is the interface that ``influxdb`` and ``postgresql`` implement. ``loss_watch`` notices when
the database has lost rows (``loss_search``), which the broker then resends. ``fact_writer`` stores the machines, the
gaps and how far the database is complete.

A ``row`` is the output's settings. A point is one value, as a line of InfluxDB's line protocol without its measurement.
Only in InfluxDB's layout "fields", a point has all values of one message and time (``wide_points``).
A dead letter is a message that the broker sets aside because the output has rejected it.
"""
