"""The catalogue of problems: everything that can make the health other than ``ok``, raise an alarm, or be a
finding of doctor.

Start with ``problem``, which says what a row has. ``catalogue`` collects the ``rows``, ``causes`` says which follow
from others, and ``findings`` has doctor's vocabulary.
The checks are in ``gateway.broker.services.alarms`` and ``gateway.manage.doctor``.
"""
