"""The resend operation, with a broker that gives prepared answers."""

from types import SimpleNamespace

import pytest

from gateway.broker.report.query import Query, StoredReport
from gateway.broker.report.records import Gap
from gateway.broker.report.state import Destination, pack
from gateway.common.auth.tokens import OPERATOR
from gateway.common.errors import NoBrokerError, RefusedError, UsageError
from gateway.common.installation import audit_log
from gateway.manage.draft import Draft
from gateway.manage.gateway import Caller
from gateway.manage.machines.source_directory import NO_FACTS
from gateway.manage.operations import resend
from tests.support.output_rows import output_row

ARGUMENTS = {"destination": "historian", "since": "1h"}
SETTINGS = SimpleNamespace(destinations=[], uplink=[], collector=[])


@pytest.fixture(autouse=True)
def without_records(monkeypatch):
    monkeypatch.setattr(resend, "read_stored", lambda _: StoredReport({}, 1, []))
    monkeypatch.setattr(resend, "_RESTART_S", 0)
    monkeypatch.setattr(resend, "close_gaps", lambda *_, **__: None)
    monkeypatch.setattr(resend, "traffic_rows", lambda _: [])
    monkeypatch.setattr(resend, "read_facts", lambda _: NO_FACTS)
    monkeypatch.setattr(resend, "query_of", lambda *_: Query(0))


def gateway(folder, done, error=None):
    def ask(command, **_):
        if command != "resend":
            raise error
        return {
            "id": 1,
            "done": done,
            "percent": 0,
            "messages": 0,
            "queues": ["historian"],
            "from": 0,
            "to": 9000,
            "fills": 0,
            "error": "",
            "expired": 0,
            "unnamed": 0,
            "kept_since": 5000,
            "not_stored": [{"from": 8000, "to": 9000}],
        }

    caller = Caller("ann", OPERATOR)
    return SimpleNamespace(
        ask=ask,
        caller=caller,
        settings=SETTINGS,
        data_dir=folder,
        progress=lambda *_: None,
        active=SETTINGS,
        draft=Draft(),
    )


@pytest.mark.parametrize(("error", "raised"), [(NoBrokerError, RefusedError), (KeyboardInterrupt, KeyboardInterrupt)])
def test_interrupted_resend_is_in_the_audit_log(tmp_path, error, raised):
    with pytest.raises(raised):
        resend.resend.run(gateway(tmp_path, False, error("gone")), ARGUMENTS)
    [entry] = audit_log.entries(tmp_path, 10)
    assert (entry["author"], entry["operation"]) == ("ann", resend.resend.name)
    assert entry["details"] == 'destination="historian" since="1h" interrupted=true'


def test_resend_names_a_power_cut_that_concerns_all_destinations(tmp_path, monkeypatch):
    gaps = [
        {"destination": destination, "source": source, "cause": cause, "to": 1}
        for destination, source, cause in [(None, "#", "crash"), ("other", "#", "crash"), (None, "a/b", "disk")]
    ]
    monkeypatch.setattr(resend.summary, "summarize", lambda *_: {"gaps": gaps, "destinations": [], "interruptions": []})
    assert resend.resend.run(gateway(tmp_path, True), ARGUMENTS)["gaps"] == gaps[:1]
    assert len(audit_log.entries(tmp_path, 10)) == 1


@pytest.mark.parametrize(("cause", "covered"), [("queue_full", True), ("no_session", False), ("removed", False)])
def test_resend_covers_only_gaps_whose_messages_entered_the_log(monkeypatch, cause, covered):
    closed, gap = [], Gap(id=1, source="a/b", cause=cause, kind=0, first=1000, last=2000, messages=1, merged=0)
    monkeypatch.setattr(resend, "close_gaps", lambda _, entries, filled: closed.extend(entries))
    monkeypatch.setattr(resend.summary, "to_fill", lambda *_: [("db", gap)])
    broker = SimpleNamespace(ask=lambda *_, id: [("db", "a/b", 1)], settings=SETTINGS)
    resend._result(broker, WHOLE | {"id": 1, "queues": ["db"], "fills": 0, "not_stored": []}, StoredReport({}, 1, []))
    assert bool(closed) is covered


@pytest.mark.parametrize(
    ("start", "holes"),
    [(2000, [(0, 5000), (8000, 9000)]), (4999, [(8000, 9000)]), (10**7, [(8000, 9000)])],
)
def test_new_destination_is_told_of_holes_but_its_own_newness_is_none(tmp_path, monkeypatch, start, holes):
    rows = {row.key: pack(row) for row in (Destination(1, "historian", start), Destination(2, "other", 0))}
    monkeypatch.setattr(resend, "read_stored", lambda _: StoredReport(rows, 1, []))
    found = resend.resend.run(gateway(tmp_path, True), ARGUMENTS)
    assert [(hole["from"], hole["to"]) for hole in found["not_stored"]] == holes


WHOLE = {"from": 1000, "to": 2000, "error": "", "expired": 0, "unnamed": 0, "not_stored": []}
EVICTED = Gap(id=1, source="a/b", cause="evicted", kind=0, first=1000, last=2000, messages=3, merged=0)


@pytest.mark.parametrize(
    ("result", "covered"),
    [
        ({}, True),
        ({"from": 1001}, False),
        ({"to": 1999}, False),
        ({"error": "stopped"}, False),
        ({"expired": 1}, False),
        ({"unnamed": 1}, False),
        ({"unnamed": 2, "unnamed_as_gaps": 1}, False),
        ({"unnamed": 2, "unnamed_as_gaps": 2}, True),
        ({"not_stored": [{"from": 0, "to": 999}, {"from": 2001, "to": 3000}]}, True),
        ({"not_stored": [{"from": 0, "to": 1000}]}, False),
        ({"not_stored": [{"from": 2000, "to": 3000}]}, False),
    ],
)
def test_only_a_complete_resend_of_its_whole_range_covers_a_gap(result, covered):
    assert resend._is_covered(EVICTED, WHOLE | result) is covered


@pytest.mark.parametrize(
    ("gaps", "copies", "filled"),
    [
        (["a/b"], {"a/b": 3}, ["a/b"]),
        (["a/b"], {"a/b": 2, "a/c": 9}, []),
        (["a/b", "a/b"], {"a/b": 5}, ["a/b"]),
        (["a/#"], {"a/b": 2, "a/c": 1}, ["a/#"]),
        (["a/+"], {"a/b": 2, "b/c": 9}, []),
        (["a/#", "a/b"], {"a/b": 5}, ["a/b"]),
        (["a/#", "a/+"], {"a/b": 2, "a/c": 4}, ["a/#", "a/+"]),
    ],
)
def test_each_copy_fills_one_lost_message_of_its_own_source_and_queue(monkeypatch, gaps, copies, filled):
    closed, state = [], {"id": 1, "queues": ["historian", "other"], "fills": 0}
    monkeypatch.setattr(resend, "close_gaps", lambda _, entries, filled: closed.extend(entries))
    broker = SimpleNamespace(ask=lambda *_, id: [("other", "a/b", 9), *(("historian", *row) for row in copies.items())])
    resend._fill(broker, state, [("historian", EVICTED._replace(source=source)) for source in gaps])
    assert ([entry.source for entry in closed], state["fills"]) == (filled, len(filled))


@pytest.mark.parametrize(
    ("other_name", "keys", "advice"),
    [
        ("old", {}, "tag gateway=old"),
        ("old", {"type": "postgresql"}, "gateway_name=old"),
        ("old", {"type": "postgresql", "gateway_name": "spare"}, "gateway_name=old"),
        ("own", {}, None),
        ("old", {"tags": ["gateway=old"]}, None),
        ("old", {"gateway_tag": False}, None),
        ("old", {"type": "postgresql", "gateway_name": "old"}, None),
        ("", {}, "name and tags"),
        ("", {"type": "postgresql", "gateway_name": "line4"}, None),
    ],
)
def test_folder_of_a_gateway_with_another_name_needs_a_yes_for_outputs(tmp_path, monkeypatch, other_name, keys, advice):
    for folder, name in ((tmp_path / "card", other_name), (tmp_path / "data", "own")):
        folder.mkdir()
        (folder / "forebay.db").touch()
        (folder / "gateway-name").write_text(name + "\n")
    spare = gateway(tmp_path / "data", done=True)
    spare.settings = SimpleNamespace(output=[output_row(**keys)])
    risks = resend.folder_risks.function(spare, str(tmp_path / "card"))
    assert [advice in risk for risk in risks] == ([True] if advice else [])
    assert resend.folder_risks.function(spare, str(tmp_path / "card"), "historian") == []
    assert resend.from_folder.function(spare, str(tmp_path / "card"), yes=bool(advice))["done"]
    if advice:
        with pytest.raises(RefusedError, match=f"nothing was resent.*{advice}.*--yes"):
            resend.from_folder.function(spare, str(tmp_path / "card"), force=True)


@pytest.mark.parametrize(
    ("result", "closed_until"),
    [
        ({}, [2000]),
        ({"covered": {"from": 0, "to": 1500}}, [1500]),
        ({"covered": {"from": 0, "to": 1500}, "to": 1500}, []),
        ({"covered": {"from": 1001, "to": 3000}}, []),
        ({"covered": {"from": 0, "to": 999}}, []),
        ({"queues": ["other"]}, []),
        ({"expired": 1}, []),
        ({"unnamed": 1}, []),
    ],
)
def test_folder_closes_the_gap_of_a_restore_only_as_far_as_it_is_complete(monkeypatch, result, closed_until):
    closed = []
    monkeypatch.setattr(resend, "close_gaps", lambda _, entries, filled: closed.extend(entries))
    monkeypatch.setattr(resend.summary, "restore_gaps", lambda *_: [("historian", EVICTED._replace(cause="restore"))])
    state = WHOLE | {"queues": ["historian"], "fills": 0, "to": 3000, "covered": {"from": 1000, "to": 3000}} | result
    assert resend._result_of_folder(None, state, StoredReport({}, 1, []))["fills"] == len(closed_until)
    assert [entry.last for entry in closed] == closed_until


def test_messages_outside_the_log_are_those_sent_at_qos0_to_its_own_plain_queues(tmp_path, monkeypatch):
    rows = [
        {"name": name, "kind": kind, "sent": sent}
        for name, kind, sent in [
            ("historian", "collector", 1),
            ("other", "collector", 2),
            ("historian", resend.SPARKPLUG_HOST, 4),
        ]
    ]
    monkeypatch.setattr(resend.summary, "summarize", lambda *_: {"gaps": [], "destinations": rows, "interruptions": []})
    assert resend.resend.function(gateway(tmp_path, True), **ARGUMENTS)["unlogged"] == 1


def test_destination_that_was_declared_during_a_stop_lacks_nothing_before_the_start(tmp_path, monkeypatch):
    stop = {"cause": resend.GATEWAY_DOWN, "from": 0, "to": 4000}
    monkeypatch.setattr(
        resend.summary, "summarize", lambda *_: {"gaps": [], "destinations": [], "interruptions": [stop]}
    )
    assert resend.resend.function(gateway(tmp_path, True), **ARGUMENTS)["not_stored"] == [{"from": 8000, "to": 9000}]


@pytest.mark.parametrize(("source", "covered"), [("a/#", True), ("spBv1.0/g/+/n/#", False)])
def test_only_the_gap_of_an_unread_queue_may_begin_shortly_before_the_resend(source, covered):
    assert resend._is_covered(EVICTED._replace(source=source), WHOLE | {"from": 1001}) is covered


def test_resend_that_the_broker_has_forgotten_must_be_repeated(tmp_path, monkeypatch):
    monkeypatch.setattr(resend, "_POLL_S", 0)
    with pytest.raises(RefusedError, match="run it again"):
        resend.resend.function(gateway(tmp_path, False, RefusedError("unknown")), **ARGUMENTS)


def test_own_folder_is_not_resent(tmp_path):
    (tmp_path / "forebay.db").touch()
    with pytest.raises(UsageError, match="own data folder"):
        resend.from_folder.function(gateway(tmp_path, True), str(tmp_path), yes=True)


@pytest.mark.parametrize(
    ("cause", "run", "hole_from", "replaced"),
    [
        ("refused", ("a/b", 1000, 2000, 3), 1500, [3]),
        ("refused", ("a/b", 1000, 1400, 2), 1500, [2]),
        ("refused", ("a/b", 1000, 2000, 3), 2500, [3]),
        ("refused", ("a/b", 10, 20, 3), 1500, []),
        ("refused", ("a/c", 1000, 2000, 3), 1500, []),
        ("evicted", ("a/b", 1000, 2000, 3), 1500, []),
    ],
)
def test_unnamed_copies_replace_only_their_originals_also_near_a_hole(monkeypatch, cause, run, hole_from, replaced):
    closed = []
    monkeypatch.setattr(resend, "close_gaps", lambda _, entries, filled: closed.extend(entries))
    monkeypatch.setattr(resend.summary, "to_fill", lambda *_: [("db", EVICTED._replace(cause=cause))])
    source, first, last, messages = run
    unnamed = {"queue": "db", "source": source, "first": first, "last": last, "messages": messages}
    answers = {"resend_unnamed": [unnamed], "resend_copies": [("db", "a/b", 9)]}
    state = WHOLE | {"id": 1, "queues": ["db"], "fills": 0, "unnamed": 3, "unnamed_as_gaps": 3}
    state["not_stored"] = [{"from": hole_from, "to": 3000}]
    broker = SimpleNamespace(ask=lambda command, id: answers[command], settings=SETTINGS)
    resend._result(broker, state, StoredReport({}, 1, []))
    assert [entry.messages for entry in closed] == replaced


@pytest.mark.parametrize(
    ("crash", "copies", "filled"),
    [
        ({}, 3, [3]),
        ({"destination": "db", "source": "#"}, 3, [3]),
        ({}, 2, []),
        ({"source": "a/c"}, 3, []),
        ({"destination": "other"}, 3, []),
        ({"from": 150_000}, 3, []),
    ],
)
def test_a_crash_with_its_own_gap_does_not_keep_an_uncollected_period_open(monkeypatch, crash, copies, filled):
    closed, uncollected = [], EVICTED._replace(cause="no_destination", last=300_000)
    gaps = [{"destination": None, "source": "a/b", "cause": "crash", "from": 100_000, "to": 160_000} | crash]
    monkeypatch.setattr(resend, "close_gaps", lambda _, entries, filled: closed.extend(entries))
    monkeypatch.setattr(resend.summary, "to_fill", lambda *_: [("db", uncollected)])
    monkeypatch.setattr(resend.summary, "summarize", lambda *_: {"gaps": gaps, "destinations": [], "interruptions": []})
    state = WHOLE | {"id": 1, "queues": ["db"], "fills": 0, "to": 400_000}
    state["not_stored"] = [{"from": 110_000, "to": 160_000}]
    broker = SimpleNamespace(ask=lambda *_, id: [("db", "a/b", copies)], settings=SETTINGS)
    resend._result(broker, state, StoredReport({}, 1, []))
    assert [entry.messages for entry in closed] == filled
    assert len(state["not_stored"]) == 1, "the user is still told of the hole"


def test_gap_with_a_wide_filter_leaves_a_narrower_gap_its_copies(monkeypatch):
    closed = []
    monkeypatch.setattr(resend, "close_gaps", lambda _, entries, filled: closed.extend(entries))
    broker = SimpleNamespace(ask=lambda *_, **__: [("db", "a/b/c", 1), ("db", "a/x", 1), ("db", "y", 1)])
    gaps = [("db", Gap(1, source, "no_destination", 0, 0, 9, 1, 0)) for source in ("#", "a/#", "a/b/#")]
    resend._fill(broker, {"id": 1, "queues": ["db"], "fills": 0}, gaps)
    assert {entry.source for entry in closed} == {"#", "a/#", "a/b/#"}


def test_unnamed_copies_that_reach_beyond_their_gaps_replace_each_message_once():
    runs = [{"first": 0, "last": 50, "messages": 10}]
    gaps = [Gap(1, "node", "refused", 0, first, first + 20, 7, 0) for first in (70, 10, 40)]
    assert [resend._take_copies(gap, runs) for gap in gaps] == [0, 7, 3]


@pytest.mark.parametrize(("source", "may_close"), [("a/b", True), ("c/d", False), ("#", False)])
def test_resend_of_one_source_closes_only_its_own_gaps(source, may_close):
    assert resend._has_topics_of(EVICTED._replace(source=source), {"only_topics": ["a/#"]}) is may_close


def test_resend_of_some_sources_names_only_the_gaps_that_they_may_share(tmp_path, monkeypatch):
    sources = ["#", "a/b", "line/press", "c/d", "line/oven"]
    gaps = [{"destination": "historian", "source": source, "cause": "crash", "to": 1} for source in sources]
    monkeypatch.setattr(resend.summary, "summarize", lambda *_: {"gaps": gaps, "destinations": [], "interruptions": []})
    running = gateway(tmp_path, True)
    state = running.ask("resend") | {"only_topics": ["a/#", "spBv1.0/line/+/press/#"]}
    running.ask = lambda *_, **__: state
    assert resend.resend.run(running, ARGUMENTS)["gaps"] == gaps[:3]
