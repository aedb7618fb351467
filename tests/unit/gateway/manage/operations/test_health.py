"""Whether the health can advise a resend."""

import pytest

from gateway.manage.doctor.gaps import _has_history_of


@pytest.mark.parametrize(("since", "can_resend"), [(None, False), (8, True), (9, False)])
def test_history_must_reach_into_one_of_the_gaps(since, can_resend):
    assert _has_history_of([{"from": 1, "to": 2}, {"from": 5, "to": 9}], {"since": since}) is can_resend
