"""The payload reader, which finds the names, values, times, units and qualities in a device's payload.

It is compiled with the core and has no I/O. Start with ``reader``; ``model`` has its result, ``structure`` walks JSON,
and ``forms`` writes values for a destination. ``sparkplug_metrics`` reads Sparkplug, and ``plans`` reads JSON of a
known shape. ``gateway.manage.value_review`` finds the doubts. See docs/reference/values.md.

In a parsed payload, a JSON object is a tuple of (key, value) pairs, and an array is a list. A "tag" is an object that
has one reading with its time, quality or unit.

A key's "role" is what it usually holds, such as a NAME, TIME or VALUE. A key of the kind DATA is a reading: it has
NO_ROLE, unless it tells of a failed reading, as "error" does. A role's ``rank`` is 0 if the user's options name the
field, and a lower rank wins. It is not ``certain`` if the key may as well be a reading, such as "t". The "companions"
of "speed" are fields such as "speed_ts".

A "doubt" is a guess of the reader, with the options that would settle it. ``arrived`` is the message's arrival in UTC
ms, and ``synchronised`` says that this clock can be trusted. An "instant" is a device's time in UTC ms, or NO_DATE (0)
or REJECTED (-1). "Work" is counted in units of about one value, so that reading can pause.
"""
