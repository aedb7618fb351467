"""Start and supervise the processes of the inputs, and record their gaps.

Start with ``service``. The process that reads the PLC is in ``gateway.connectors.inputs``.
"""
