"""Tell each database the gateway's machines, its gaps, and up to when everything has arrived.

``gateway.common.status.facts`` defines the facts. They are worked out from the machines' records and the report when a
receiver asks, so they cost nothing for each value, and nothing waits during an outage. Start with ``feed``.
"""
