"""How the history is described."""

from gateway.manage.wording.history_text import brief, hole_cause, lines

CRASH = {"from": 901_000, "to": 930_000, "cause": "crash"}


def test_a_period_that_a_resend_lacks_has_the_cause_of_its_hole():
    assert hole_cause({"from": 900_000, "to": 930_000}, [CRASH], {"to": 10**6}) == "the gateway did not stop cleanly"
    assert hole_cause({"from": 0, "to": 930_000}, [CRASH], {"to": 10**6}) == "", (
        "the history does not reach back so far"
    )


def test_summary_explains_only_a_short_reach_and_lists_the_latest_holes():
    history = {
        "state": "on",
        "reach_s": 86_400,
        "bytes": 2048,
        "limited_by": "erased",
        "stopped_by": None,
        "holes": [],
    }
    assert (lines(history), brief(history)) == (
        ["keeps the last 1 d 0 h for resends, 2.0 KiB"],
        "keeps the last 1 d 0 h for resends",
    )
    holes = [CRASH, CRASH, {"from": 1_200_000, "to": 1_260_000, "cause": "unheard of"}]
    assert lines(history | {"reach_s": 120, "stopped_by": "disk", "holes": holes}, 1) == [
        "keeps the last 2 min for resends, 2.0 KiB (it was erased)",
        "stopped, because the file system is filling",
        "earlier holes: 2",
        "hole from 1970-01-01T00:20:00.000Z to 1970-01-01T00:21:00.000Z: unheard of",
    ]


def test_only_the_first_missing_period_is_explained_by_a_later_topic():
    found = {"to": 9, "kept_since": 5, "messages": 1, "not_stored": [{"from": 0, "to": 5}, {"from": 3, "to": 5}]}
    assert [hole_cause(period, [], found) for period in found["not_stored"]] == [
        "some of its topics were added later",
        "",
    ]
