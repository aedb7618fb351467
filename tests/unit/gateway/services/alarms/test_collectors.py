"""The index of collector patterns finds the same sessions as matching each pattern against each session."""

from itertools import product

from gateway.core.base.name_patterns import matches
from gateway.core.model.session import Session
from gateway.services.alarms.collectors import sessions_by_collector


def test_every_short_pattern_and_client_id() -> None:
    patterns = ["".join(chars) for size in (1, 2, 3) for chars in product("ab*?", repeat=size)]
    ids = ["".join(chars) for size in (1, 2, 3, 4) for chars in product("ab", repeat=size)]
    found = sessions_by_collector([(f"user {p}", p) for p in patterns], [Session(1, one) for one in ids])
    for pattern in patterns:
        assert [row["client_id"] for row in found[f"user {pattern}"]] == [one for one in ids if matches(one, pattern)]


def test_a_session_of_the_user_counts_whatever_its_id() -> None:
    s = Session(1, "other")
    s.user = "historian"
    assert [row["connected"] for row in sessions_by_collector([("historian", "h-*")], [s])["historian"]] == [False]
