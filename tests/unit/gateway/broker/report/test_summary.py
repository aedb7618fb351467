"""Verdicts for destinations that are given as stored rows."""

import dataclasses

import pytest

from gateway.broker.core.model.outcomes import CONFIRMED, DEAD, LOST, REQUEUED, UNCERTAIN, UNCONFIRMED
from gateway.broker.report.archive import row_of
from gateway.broker.report.closures import ClosedGap, Closure, Closures
from gateway.broker.report.query import Declared, Query, StoredReport
from gateway.broker.report.records import ALL, INTERRUPTIONS, Records
from gateway.broker.report.state import RESTART_MS, Destination, QueuedRanges, State, pack, state_rows
from gateway.broker.report.summary import restore_gaps, summarize, to_acknowledge, to_fill
from gateway.broker.report.witness import MARK_KEY
from gateway.common.base.destinations import STREAM_PREFIX, UPLINK_PREFIX, replay_id

NOW = 1_767_225_600_000
MAPPING = STREAM_PREFIX + "mapping"


def open_gaps(stored, query):
    return [gap for gap in summarize(stored, query)["gaps"] if gap["open"]]


def verdict(topics, **query):
    made = [Destination(id, name, 1, topics=[topic]) for id, (name, topic) in enumerate(topics.items(), 10)]
    rows = state_rows(State(began=1)) | {one.key: pack(one) for one in made}
    return summarize(StoredReport(rows, NOW, []), Query(0, **query))["verdict"]


def test_service_that_feeds_no_destination_is_not_complete():
    assert verdict({MAPPING: "press/#"}) == "unknown"
    assert verdict({MAPPING: "press/#"}, destination="mapping") == "complete"
    assert verdict({MAPPING: "press/#", "historian": "spBv1.0/#"}) == "complete"


def test_mapped_source_reaches_only_destinations_that_read_sparkplug():
    assert verdict({MAPPING: "press/#", "historian": "line/#"}, source="press/1") == "unknown"
    assert verdict({MAPPING: "press/#", "historian": "spBv1.0/Plant/#"}, source="press/1") == "complete"
    decoded = {STREAM_PREFIX + "decoded": "spBv1.0/Plant/#"}
    assert verdict({MAPPING: "press/#", **decoded, "historian": "values/#"}, source="press/1") == "complete"


def test_uplink_is_no_session_of_a_collector_with_any_client_id():
    assert verdict({UPLINK_PREFIX + "cloud": "#"}, collectors=(Declared("historian", "*", ["line/#"]),)) == "unknown"


HOUR = 3_600_000
AT = NOW - 10 * HOUR
HISTORIAN = Destination(1, "historian", AT - HOUR, topics=["line/#"], declared=True)


def stored_with(*gaps, destinations=(HISTORIAN,), totals=(), queues=(), closures=(), **state):
    """Each gap is a key, two times after AT and a count. It gets a row of its own."""
    rows = state_rows(State(**state)) | {destination.key: pack(destination) for destination in destinations}
    parts = [Records() for _ in range(len(gaps) + 1)]
    for records, (key, first, last, count) in zip(parts, gaps, strict=False):
        records.add(key, AT + first, AT + last, count)
    parts[-1].totals = {(1, AT // HOUR + hour, 1): counts for hour, counts in enumerate(totals)}
    for number, records in enumerate(parts):
        row = row_of(number, records, 0)
        rows[row.key] = row.pack()
    closed = Closures({})
    for closure in closures:
        closed.add_finished(closure)
    return StoredReport(rows | closed.rows(), NOW, list(queues))


EVICTED = (1, "line/a", "evicted", LOST)


def test_a_destination_has_the_totals_of_the_hours_of_the_period():
    queue = QueuedRanges(1, True, False, [(AT + HOUR, AT + 2 * HOUR, 16), (AT, AT, 999)], [(AT, AT + HOUR, 32)])
    stored = stored_with(totals=[[999] * 4, [1, 2, 4, 8], [999] * 4], queues=[queue])
    [row] = summarize(stored, Query(AT + HOUR, AT + 2 * HOUR - 1, hours=True))["destinations"]
    totals = {"received": 63, "acknowledged": 33, "sent": 2, "dropped": 4, "dead_lettered": 8, "queued": 16}
    assert row["hours"] == [totals | {"from": AT + HOUR}]
    assert row.items() >= (totals | {"from": AT + HOUR, "to": AT + 2 * HOUR - 1, "connected": True}).items()


@pytest.mark.parametrize(("after_ms", "count"), [(-1001, 0), (-1000, 1), (1500, 1), (1501, 0)])
def test_a_gap_reaches_a_second_beyond_its_messages(after_ms, count):
    assert len(open_gaps(stored_with((EVICTED, 0, 500, 3)), Query(AT + after_ms, AT + after_ms))) == count


def test_a_gap_that_continues_in_rows_outside_the_period_is_shown_whole():
    stored = stored_with(*[(EVICTED, hour * HOUR, (hour + 1) * HOUR, 1) for hour in range(5)])
    [gap] = open_gaps(stored, Query(AT + 5 * HOUR // 2, AT + 5 * HOUR // 2))
    assert (gap["from"], gap["to"], gap["messages"]) == (AT - 1000, AT + 5 * HOUR + 1000, 5)


@pytest.mark.parametrize(("kind", "total"), [(LOST, "dropped"), (DEAD, "dead_lettered")])
def test_a_partial_resend_leaves_the_rest_in_the_gap_and_in_the_totals(kind, total):
    resend = Closure([ClosedGap(*EVICTED[:3], AT, AT + HOUR, 5)], "ann", NOW - 7, copies_end=9)
    stored = stored_with(((*EVICTED[:3], kind), 0, HOUR, 7), totals=[[0, 0, 3, 3], [0, 0, 4, 4]], closures=[resend])
    report = summarize(stored, Query(0, hours=True))
    assert [gap["messages"] for gap in report["gaps"]] == [2]
    assert [hour[total] for hour in report["destinations"][0]["hours"]] == [0, 2]
    assert report["filled"] == [
        {
            "destination": "historian",
            "source": "line/a",
            "from": AT - 1000,
            "to": AT + HOUR + 1000,
            "cause": "evicted",
            "messages": 5,
            "by": "ann",
            "at": NOW - 7,
        }
    ]


def test_a_rescue_closes_a_restore_only_for_its_destination():
    others = [
        Destination(2, "mes", 1),
        Destination(3, "later", NOW),
        Destination(4, "gone", 1, end=AT),
        Destination(5, MAPPING, 1),
        Destination(6, "laptop", 1, qos=1),
    ]
    rescue = Closure([ClosedGap(1, "#", "restore", AT, AT + 5000, 0)], "ann", NOW, copies_end=9)
    stored = stored_with(
        ((ALL, "#", "restore", UNCERTAIN), 0, 9000, 0), destinations=[HISTORIAN, *others], closures=[rescue]
    )
    report = summarize(stored, Query(0))
    assert [name for name, _ in restore_gaps(stored, Query(0))] == ["mes"]
    assert [(row["destination"], row["to"]) for row in report["filled"]] == [("historian", AT + 6000)]
    assert [(row["cause"], row["from"]) for row in report["interruptions"]] == [("gateway_down", AT + 4000)]


@pytest.mark.parametrize(
    ("gap_source", "source", "first", "last", "left"),
    [
        ("line/a", "line/a", 0, 9, 3),
        ("line/#", "line/a", 1, 2, 3),
        ("line/a", "line/b", 0, 9, 5),
        ("line/#", "hall/a", 0, 9, 5),
        ("line/a", "line/a", -1, 9, 5),
        ("line/a", "line/a", 0, 10, 5),
    ],
)
def test_a_requeue_counts_only_within_the_gap_of_its_source(gap_source, source, first, last, left):
    stored = stored_with(((1, gap_source, "refused", DEAD), 0, 9, 5), ((1, source, "", REQUEUED), first, last, 2))
    assert [gap["messages"] for gap in open_gaps(stored, Query(0))] == [left]


def test_a_requeued_message_counts_for_one_gap():
    dead = [((1, "line/a", cause, DEAD), 0, 9, 2) for cause in ("refused", "too_large")]
    stored = stored_with(*dead, ((1, "line/a", "", REQUEUED), 0, 9, 3))
    assert [gap["messages"] for gap in open_gaps(stored, Query(0))] == [1]


@pytest.mark.parametrize(("id", "expected"), [(7, "incomplete"), (8, "complete")])
def test_the_gap_of_a_deleted_destination_counts_unless_it_was_ignored(id, expected):
    assert summarize(stored_with(((id, *EVICTED[1:]), 0, 0, 1), forgotten=7), Query(0))["verdict"] == expected


@pytest.mark.parametrize(
    ("id", "cause", "is_open"),
    [(ALL, "input_gap", True), (ALL, "server_restart", False), (INTERRUPTIONS, "input_shortfall", False)],
)
def test_an_inputs_gap_is_open_only_if_somebody_can_act(id, cause, is_open):
    report = summarize(stored_with(((id, "line/a", cause, UNCERTAIN), 0, 9, 0)), Query(0))
    assert (report["verdict"], [gap["open"] for gap in report["gaps"]]) == ("unknown", [is_open])


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ({}, "unknown"),
        ({"destination": "historian"}, "complete"),
        ({"source": "line"}, "complete"),
        ({"last": AT - 5000}, "complete"),
    ],
)
def test_an_uncollected_source_concerns_only_its_own_time_and_no_destination(query, expected):
    assert summarize(stored_with(lapses=[("hall/a", "no_destination", AT)]), Query(0, **query))["verdict"] == expected


@pytest.mark.parametrize(
    ("asked", "name", "proof"),
    [
        ("db", "output:db", "stored"),
        ("fake", "output:fake", "acknowledged"),
        ("scada", replay_id(""), "sent"),
        ("central", replay_id("cloud"), "sent"),
        ("ann", "screen", "sent"),
    ],
)
def test_a_destination_is_found_by_its_everyday_name_and_states_its_proof(asked, name, proof):
    known = [
        Destination(1, "output:db", 1, user="output:db"),
        Destination(2, "output:fake", 1, user="db"),
        Destination(3, replay_id(""), 1),
        Destination(4, replay_id("cloud"), 1),
        Destination(5, "screen", 1, user="ann", qos=1),
    ]
    query = Query(0, destination=asked, host_id="scada", remote_hosts=(("central", "cloud"),))
    assert [
        (row["name"], row["proof"]) for row in summarize(stored_with(destinations=known), query)["destinations"]
    ] == [(name, proof)]


def test_a_misdated_gap_has_the_largest_error_of_its_own_period():
    errors = [(1, 2, 99), (AT, AT, 5), (AT + 9, AT + 9, -7), (NOW, NOW, 99)]
    [gap] = open_gaps(stored_with(((1, "#", "misdated", UNCERTAIN), 0, 9, 0), clock_errors=errors), Query(0))
    assert gap["clock_error_ms"] == -7


def test_only_the_gaps_that_were_seen_are_acknowledged():
    stored = stored_with((EVICTED, 0, 0, 1), (EVICTED, HOUR, HOUR, 2))
    assert [entry.messages for entry in to_acknowledge(stored, Query(0), lambda row: row["from"] > AT)] == [2]


@pytest.mark.parametrize(
    ("life", "expected"),
    [
        ({"start": AT + 5000}, "complete"),
        ({"end": AT - 5000}, "complete"),
        ({"end": AT - 5000, "missing": {"#": ("no_session", AT)}}, "incomplete"),
    ],
)
def test_a_loss_before_the_queues_concerns_those_to_whom_messages_were_due(life, expected):
    stored = stored_with(((ALL, *EVICTED[1:]), 0, 9, 1), destinations=[dataclasses.replace(HISTORIAN, **life)])
    assert summarize(stored, Query(0))["verdict"] == expected


def test_an_engines_backlog_is_pending_only_for_its_present_readers():
    known = [
        Destination(1, "$engine", 1),
        Destination(2, "a", 1),
        Destination(3, "b", 1, local=True),
        Destination(4, "c", 1, end=NOW),
    ]
    report = summarize(
        stored_with(destinations=known, queues=[QueuedRanges(1, True, True, [(AT, AT, 1)], [])]), Query(0)
    )
    assert [row["verdict"] for row in report["destinations"]] == ["pending", "pending", "complete", "complete"]


def test_resend_is_offered_only_the_counted_messages_that_no_other_is_filling():
    stored = stored_with(
        (EVICTED, 0, 9, 5),
        (EVICTED, HOUR, HOUR, 2),
        ((ALL, *EVICTED[1:]), 0, 9, 1),
        ((1, "line/b", "acl", UNCERTAIN), 0, 9, 1),
    )
    filling = Closures({})
    filling.add(Closure([ClosedGap(*EVICTED[:3], at, at, 2) for at in (AT, AT + HOUR)], "ann", NOW, copies_end=9))
    found = to_fill(stored._replace(rows=stored.rows | filling.rows()), Query(0))
    assert [(name, gap.first, gap.messages) for name, gap in found] == [("historian", AT, 3)]


def test_second_acknowledgement_lists_only_the_new_messages():
    stored = stored_with((EVICTED, 0, 9, 5), closures=[Closure([ClosedGap(*EVICTED[:3], AT, AT, 2)], "ann", NOW)])
    assert to_acknowledge(stored, Query(0)) == [ClosedGap(*EVICTED[:3], AT, AT + 9, 3)]


@pytest.mark.parametrize(
    ("kind", "id", "cancelling", "left"),
    [
        (UNCONFIRMED, 1, CONFIRMED, 3),
        (UNCONFIRMED, 2, CONFIRMED, 5),
        (LOST, 1, CONFIRMED, 5),
        (DEAD, 1, CONFIRMED, 5),
        (UNCONFIRMED, 1, REQUEUED, 5),
    ],
)
def test_late_acknowledgement_cancels_only_what_was_sent_to_that_destination(kind, id, cancelling, left):
    stored = stored_with(((*EVICTED[:3], kind), 0, 9, 5), ((id, "line/a", "", cancelling), 0, 9, 2))
    assert [gap["messages"] for gap in open_gaps(stored, Query(0))] == [left]


@pytest.mark.parametrize(
    ("down_ms", "query", "expected"),
    [
        (RESTART_MS, Query(0), "complete"),
        (RESTART_MS + 1, Query(0), "unknown"),
        (5000, Query(AT, AT + 5000), "unknown"),
        (5000, Query(AT - 1, AT + 5000), "complete"),
        (5000, Query(AT, AT + 5001), "complete"),
        (HOUR, Query(AT + HOUR), "complete"),
        (HOUR, Query(0, AT), "complete"),
        (5000, Query(0, strict=True), "incomplete"),
    ],
)
def test_downtime_is_a_gap_if_it_is_long_or_fills_the_period(down_ms, query, expected):
    report = summarize(stored_with(downtimes=[(AT, AT + down_ms, True)]), query)
    assert report["verdict"] == report["destinations"][0]["verdict"] == expected


@pytest.mark.parametrize(
    ("inherited", "query", "expected"),
    [
        (False, Query(0), ("complete", 0, AT)),
        (False, Query(0, fixed_start=True), ("unknown", 0, AT)),
        (False, Query(AT - 1000, fixed_start=True), ("complete", AT - 1000, AT)),
        (True, Query(0), ("unknown", 0, AT)),
        (True, Query(0, clip=True), ("complete", AT, AT)),
        (True, Query(AT + HOUR, clip=True), ("complete", AT + HOUR, None)),
    ],
)
def test_time_before_the_first_record_is_unknown_if_it_was_asked_for_or_had_traffic(inherited, query, expected):
    stored = stored_with()
    stored.rows[MARK_KEY] = b"[1, %d, %d]" % (AT, inherited)
    report = summarize(stored, query)
    assert (report["verdict"], report["from"], report["recorded_from"]) == expected


@pytest.mark.parametrize(("first", "expected"), [(AT, "unknown"), (AT + 1001, "complete")])
def test_time_of_deleted_records_is_unknown(first, expected):
    assert summarize(stored_with(expired=AT), Query(first))["verdict"] == expected


@pytest.mark.parametrize(("count", "expected"), [(50, "complete"), (51, "incomplete")])
def test_source_with_very_many_topics_gets_the_gaps_of_their_prefix(count, expected):
    query = Query(0, source="press", topics=tuple(f"line/{number}" for number in range(count)))
    assert summarize(stored_with((EVICTED, 0, 9, 1)), query)["verdict"] == expected


def test_destination_lists_only_the_interruptions_of_its_own_topics():
    stored = stored_with(absences=[(topic, None, "connection", AT) for topic in ("line/a", "line/b", "hall/a")])
    rows = summarize(stored, Query(0, destination="historian"))["interruptions"]
    assert [row["source"] for row in rows] == ["line/a", "line/b"]
    assert {(row["from"], row["to"], row["ongoing"]) for row in rows} == {(AT - 1000, NOW + 1000, True)}


@pytest.mark.parametrize(("asked", "expected"), [("", "complete"), ("laptop", "incomplete")])
def test_loss_of_an_ignored_destination_counts_only_in_its_own_report_and_is_never_open(asked, expected):
    laptop = Destination(2, "laptop", 1, topics=["#"], qos=1)
    stored = stored_with(((2, *EVICTED[1:]), 0, 9, 1), destinations=[HISTORIAN, laptop])
    report = summarize(stored, Query(0, destination=asked))
    assert (report["verdict"], [gap["open"] for gap in report["gaps"]]) == (expected, [False])


WITH_MAPPING = (
    HISTORIAN,
    Destination(2, MAPPING, 1, topics=["press/#"]),
    Destination(3, STREAM_PREFIX + "decoded", 1, topics=["spBv1.0/#"]),
    Destination(4, "mes", 1, topics=["values/#"]),
    Destination(5, "scada", 1, topics=["spBv1.0/#"]),
)


def sessions_with(expected, stored):
    rows = summarize(stored, Query(0, decoded_prefix="values"))["destinations"]
    return [row["name"] for row in rows if row["kind"] == "session" and row["verdict"] == expected]


@pytest.mark.parametrize(
    ("id", "source", "names"),
    [
        (2, "press/a", ["mes", "scada"]),
        (ALL, "press/a", ["mes", "scada"]),
        (3, "spBv1.0/#", ["mes"]),
        (ALL, "line/a", ["historian"]),
    ],
)
def test_loss_before_or_in_a_service_concerns_the_readers_of_its_output(id, source, names):
    assert (
        sessions_with("incomplete", stored_with(((id, source, "evicted", LOST), 0, 9, 1), destinations=WITH_MAPPING))
        == names
    )


@pytest.mark.parametrize(("id", "names"), [(2, ["mes", "scada"]), (3, ["mes"]), (ALL, ["historian", "mes", "scada"])])
def test_backlog_of_a_service_is_pending_for_the_readers_of_its_output(id, names):
    assert (
        sessions_with(
            "pending", stored_with(destinations=WITH_MAPPING, queues=[QueuedRanges(id, True, True, [(AT, AT, 1)], [])])
        )
        == names
    )


@pytest.mark.parametrize(
    ("id", "lost", "asked", "count"),
    [
        (2, "press/a", "press/a", 1),
        (2, "press/a", "press/b", 0),
        (2, "press/a", "g/e", 1),
        (2, "press/a", "hall/x/y", 0),
        (ALL, "line/a", "g/e", 0),
        (3, "spBv1.0/g/+/e/#", "g/other", 0),
        (3, "spBv1.0/g/+/e/#", "values/g/e", 1),
    ],
)
def test_gap_of_a_service_is_listed_for_the_sources_that_it_may_publish(id, lost, asked, count):
    stored = stored_with(((id, lost, "evicted", LOST), 0, 9, 1), destinations=WITH_MAPPING)
    assert len(summarize(stored, Query(0, source=asked, decoded_prefix="values"))["gaps"]) == count


def test_stopped_gateway_shows_its_saved_queue_as_a_backlog_without_a_connection():
    rows = stored_with().rows | state_rows(State(queues=[QueuedRanges(1, True, False, [(AT, AT, 4)], [])]))
    [row] = summarize(StoredReport(rows, NOW), Query(0))["destinations"]
    assert (row["verdict"], row["connected"], row["queued"]) == ("pending", False, 4)


def test_strict_report_blames_an_interruption_only_on_its_readers_and_its_time():
    mes = Destination(2, "mes", 1, topics=["hall/#"])
    stored = stored_with(absences=[("hall/a", None, "connection", AT)], destinations=[HISTORIAN, mes])
    assert [row["verdict"] for row in summarize(stored, Query(0, strict=True))["destinations"]] == [
        "complete",
        "incomplete",
    ]
    assert summarize(stored, Query(0, AT - 5000, strict=True))["verdict"] == "complete"


def test_ignored_destination_stays_ignored_when_a_later_one_is_deleted():
    laptop = Destination(2, "laptop", 1, topics=["#"], qos=1)
    stored = stored_with(((2, *EVICTED[1:]), 0, 9, 1), destinations=[HISTORIAN, laptop], forgotten=7)
    assert summarize(stored, Query(0))["verdict"] == "complete"


@pytest.mark.parametrize(("counts", "expected"), [([5, 0, 0, 0], "complete"), ([0, 5, 0, 0], "sent")])
def test_totals_that_have_lost_their_destination_prove_no_more_than_they_did(counts, expected):
    stored, records = stored_with(), Records()
    records.add_totals((ALL, AT // HOUR, 1), counts)
    row = row_of(9, records, 0)
    stored.rows[row.key] = row.pack()
    assert summarize(stored, Query(0))["verdict"] == expected


def test_resend_to_one_destination_is_not_listed_for_another():
    resend = Closure([ClosedGap(*EVICTED[:3], AT, AT + 9, 5)], "ann", NOW, copies_end=9)
    stored = stored_with((EVICTED, 0, 9, 5), destinations=[HISTORIAN, Destination(2, "mes", 1)], closures=[resend])
    assert [len(summarize(stored, Query(0, destination=name))["filled"]) for name in ("historian", "mes")] == [1, 0]


def test_only_the_present_downtime_of_a_stopped_gateway_is_ongoing():
    stored = stored_with(downtimes=[(AT, AT + 9, True), (NOW - 9, NOW, True)])._replace(queues=None)
    assert [row["ongoing"] for row in summarize(stored, Query(0))["interruptions"]] == [False, True]


def test_engine_spreads_no_loss_to_other_topics_and_feeds_no_other_source():
    engine = Destination(2, "$engine", 1, topics=["hall/#"])
    stored = stored_with(((ALL, "hall/a", "evicted", LOST), 0, 9, 1), destinations=[HISTORIAN, engine])
    assert summarize(stored, Query(0, destination="historian"))["verdict"] == "complete"
    assert summarize(stored, Query(0, source="line/a"))["gaps"] == []
    assert [row["name"] for row in summarize(stored, Query(0, source="hall/a"))["destinations"]] == ["$engine"]


@pytest.mark.parametrize(("node", "count"), [("e", 1), ("other", 0)])
def test_machine_has_only_the_gaps_of_its_own_node(node, count):
    stored = stored_with(((3, "spBv1.0/g/+/e/#", "evicted", LOST), 0, 9, 1), destinations=WITH_MAPPING)
    assert len(summarize(stored, Query(0, source="oven", topics=(f"spBv1.0/g/+/{node}/#",)))["gaps"]) == count
