"""The conversion of what is typed into a form."""

import contextvars

from gateway.web.forms.fields import END_TIME, TIME
from gateway.web.views.times import use_zone


def test_period_in_the_hour_that_repeats_in_autumn_includes_both():
    def hours(text):
        use_zone("Europe/Berlin:60")
        return (END_TIME.read(text) - TIME.read(text)) / 3_600_000

    assert [contextvars.Context().run(hours, f"2026-10-25T{hour:02}:30") for hour in (1, 2, 3)] == [0, 1, 0]
