"""The reading options and tags that held at each time, so that a stored message always gives the same rows.

Start with ``revisions``. Each destination of values has a ``book``, which has a ``timeline`` for each thing that can
change. A timeline refers to ``texts``. In the broker, ``keeper`` records the changes; any other process uses
``gateway.broker_access.stored_revisions``. docs/design/revisions.md explains the rule.
"""
