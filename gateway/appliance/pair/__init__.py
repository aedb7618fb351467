"""A standby pair: one gateway on the disks of two flashed boxes.

DRBD mirrors the volume, and keepalived elects the box that has the floating address. On each box, ``supervisor``
observes both, asks ``rules`` what to do, and has ``box`` do it. A single gateway imports none of this package.
"""
