"""Read JSON by a plan of its shape, which is several times faster than the general reader.

``plan`` matches a payload, ``learning`` makes a plan from what the general reader does, and ``cache`` decides when to
learn and what to keep. See docs/design/plans.md.
"""
