"""The bands of machines, on Sources and in the report."""

from gateway.web.views import bands, timeline
from gateway.web.views.bands import DAY_MS, BandSpan, Period
from tests.unit.gateway.web.views.plants import NOW, groups, source

DAY = Period(NOW - DAY_MS, NOW)
HOUR = 3_600_000


def row(hours_ago, hours, *names, **more):
    first = NOW - hours_ago * HOUR
    whose = {"source": "t", "machines": list(names)} if names else {"source": "#"}
    return {"from": first, "to": first + hours * HOUR, "cause": "silence", "ongoing": False, **whose, **more}


def test_a_machine_has_its_own_interruptions_and_those_of_the_gateway():
    rows = [row(24, 6, "a", planned=True), row(12, 3), row(6, 1, "a", ongoing=True), row(18, 6, "b")]
    band = bands.band(bands.Interruptions(rows).of([source("a")], NOW), DAY)
    assert band.pieces == [("paused", "0.0", "25.0"), ("past", "49.5", "13.0"), ("open", "74.5", "25.5")]
    assert [part.split()[0] for part in band.text.split("; ")] == ["paused", "was", "is"]


def test_a_second_is_visible_and_any_number_of_interruptions_gives_few_pieces():
    assert len(bands.band([BandSpan("past", NOW - 5000, NOW - 4000)], DAY).pieces) == 1
    assert bands.band([BandSpan("past", 0, DAY.since - 1)], DAY).pieces == []
    flapping = [BandSpan("past", at, at + 1) for at in range(DAY.since, NOW, HOUR // 3)]
    assert 0 < len(bands.band(flapping, DAY).pieces) <= bands.PIECES_MAX


def test_a_band_begins_with_the_first_record_and_agrees_with_the_present_state():
    assert bands.last_day(NOW, None) == DAY and bands.last_day(NOW, NOW - HOUR).since == NOW - HOUR
    silent = source("a", state="silent")
    assert bands.present_stops([silent, source("b")], NOW) == [("open", silent["last_seen"], NOW)]


def test_the_report_has_the_interrupted_machines_first_and_marks_the_time_without_records():
    report = {"from": DAY.since, "to": NOW, "recorded_from": NOW - 12 * HOUR, "interruptions": [row(3, 1, "c")]}
    first, second = timeline.machine_bands(report, groups(source("a", "A"), source("b", "B"), source("c", "B")), NOW)
    assert (first["group"].name, first["interrupted"], second["interrupted"]) == ("B", 1, 0)
    kinds = [(one.name, [piece.kind for piece in band.pieces]) for one, band in first["machines"]]
    assert kinds == [("c", ["unknown", "past"]), ("b", ["unknown"])]
