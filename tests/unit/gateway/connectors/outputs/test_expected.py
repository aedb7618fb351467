"""What an output expects of its database passes to its next process."""

import json

from gateway.connectors.outputs.database import Mark
from gateway.connectors.outputs.expected import Expected, ExpectedRow


def test_every_mark_is_restored_and_unknown_keys_are_ignored():
    marks = [Mark(n, 10 * n, 100 * n) for n in range(5)]
    saved = Expected(
        start=marks[0],
        last=marks[1],
        samples=[ExpectedRow("a", marks[2])],
        deleted=[ExpectedRow("b", marks[3])],
        resends=marks[4:],
    )
    assert repr(Expected.from_json(json.loads(json.dumps(vars(saved))) | {"later": 1})) == repr(saved)


def test_only_resends_after_the_mark_are_lost_with_it():
    expected = Expected(resends=[Mark(5, 1, 1), Mark(6, 30, 200), Mark(7, 20, 300)])
    assert expected.lost_from(Mark(5, 50, 500)) == Mark(7, 20, 200)


def test_after_years_of_weekly_resends_a_recent_backup_needs_no_old_messages():
    expected = Expected()
    for day in range(7, 3000, 7):
        expected.add_resend(Mark(100 * day, day - 1, day - 1))
        assert expected.lost_from(Mark(100 * (day - 3), day - 3, day - 3)).utc == day - 3
