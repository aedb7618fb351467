"""The processes that read PLCs and publish their values to the broker.

Start with ``runner``, which runs one input. ``shared`` runs several in one process.

Each protocol is a package, which implements ``model.Device``, or the smaller
``polling.Reader`` if it is polled. ``gateway.common.settings.plc.protocols`` lists them.

A ``row`` is the input's settings, with durations in ms. A tag is one named value of the PLC, a point is a tag with its
address parsed, and a sample is one reading of it. A ``Sink`` takes the samples, and the gaps: periods whose values were
missed. ``conditioning`` applies scales and deadbands, and ``delivery`` judges whether enough good values arrive.
"""
