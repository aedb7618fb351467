"""Give messages their arrival times, and convert their payloads to values with ``gateway.values``.

Start with ``converter``, which is all that the core calls. ``ties`` runs when a message arrives, ``plain_values`` and
``sparkplug_values`` read it at delivery, and ``stamping`` makes the message that is sent. ``state`` holds what they
remember.
"""
