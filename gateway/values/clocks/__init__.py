"""Correct a device's times: a stored time is the device's time plus the measured offset of its clock.

``offsets`` has the rule. A source either states its time, or ``pace`` measures it by the arrivals. ``device_clock``
joins the two, and says how one message is dated.
"""
