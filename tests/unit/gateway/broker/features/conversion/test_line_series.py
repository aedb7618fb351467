"""What a central gateway keeps about its lines, and what it makes of their rules."""

import json
import zlib
from decimal import Decimal

import pytest

from gateway.broker.core.model import line_contacts
from gateway.broker.core.model.line_contacts import LineFacts
from gateway.broker.core.model.line_names import LOGINS_MAX, LineNames
from gateway.broker.features.conversion import line_series
from gateway.broker.features.conversion.line_series import LineSeries
from gateway.broker.features.conversion.rules_in_force import Rules
from gateway.broker.history.revisions.line_rules import rules_of_line
from gateway.common.base.line_marks import pack_rules, unpack_mark
from gateway.common.base.source_tags import TagRule, TopicTags
from gateway.common.base.value_options import DEFAULTS
from gateway.values.forms import with_gateway_tag
from tests.support.core.core_rig import broker, core_of

EARLIER = json.dumps({"lines": ["a", "b"], "receivers": ["db"], "sources": ["old/#", "spBv1.0/g/+/e/#"]})


def upgraded(rows=()):
    series = LineSeries()
    series.load(EARLIER, rows)
    return series


def test_earlier_series_are_kept_for_one_earlier_line_also_after_a_restart():
    series = upgraded()
    assert series.mark("old/oven", "new", "new", True).kept_by == []
    assert series.mark("old/oven", "a", "a", True).kept_by == ["db"]
    assert series.mark("new/oven", "a", "a", True).kept_by == []
    series = upgraded([*series.take_unsaved().items(), (line_series.ROW_PREFIX + "damaged", b"[")])
    assert [series.mark("old/oven", line, line, True).kept_by for line in "aba"] == [["db"], [], []]


def test_the_central_gateway_ends_only_the_series_that_no_line_ends():
    series, receivers = upgraded(), ["db", "added"]
    series.mark("spBv1.0/g/NBIRTH/e", "a", "a", True)
    series.mark("reads/itself", "a", "a", True)
    assert series.own_rows("spBv1.0/g/DDATA/e/d", receivers) == ["db"]
    assert series.own_rows("reads/itself", receivers) == []
    series.note_local("reads/itself")
    assert series.own_rows("reads/itself", receivers) == series.own_rows("own", receivers) == receivers


def test_row_of_a_source_has_the_form_that_a_rollback_reads():
    series = upgraded([(line_series.ROW_PREFIX + "old/oven", b'[{"a": false}, ["a"]]')])
    series.mark("old/oven", "b", "b", True)
    assert series.take_unsaved() == {line_series.ROW_PREFIX + "old/oven": b'[{"a": true, "b": true}, ["a", "b"]]'}


def test_series_of_a_dismissed_line_are_the_central_gateways_again():
    series = LineSeries()
    for topic, line in (("own", "a"), ("own", "a:relayed"), ("shared", "a"), ("shared", "b")):
        series.mark(topic, line[0], line, True)
    series = upgraded(series.take_unsaved().items())
    series.forget_dismissed({"b"})
    assert [series.own_rows(topic, ["db"]) for topic in ("own", "shared")] == [["db"], []]
    assert series.take_unsaved()[line_series.ROW_PREFIX + "own"] is None and not series.is_shared("shared")


def test_lines_get_their_names_beyond_the_limits():
    series = LineSeries()
    marks = [series.mark(str(number), "a", "a", True) for number in range(line_series.SOURCES_MAX + 1)]
    marks += [series.mark("0", "a", f"a:{number}", True) for number in range(line_series.LINES_MAX)]
    assert (len(series.by_source), marks[-1].name) == (line_series.SOURCES_MAX, f"a:{line_series.LINES_MAX - 1}")
    assert len(series.by_source["0"].lines) == line_series.LINES_MAX


def test_rules_arrive_whole_and_a_moved_series_gets_the_uplinks_prefix():
    rule = TagRule("Force", "f", "", Decimal("0.1"), Decimal(2), "kN", True)
    options = DEFAULTS._replace(time_zone="Asia/Tokyo", decimal_comma=True)
    rules = rules_of_line(pack_rules("new", options, TopicTags("old", True, {"f": rule}), [rule]), "site/new")
    assert (rules.options._replace(zone=None), rules.options.zone(9 * 3_600_000)) == (options, 0)
    assert (rules.tags.topic, rules.tags.rules["f"].cells()) == ("site/old", rule.cells())


@pytest.mark.parametrize(
    "record",
    [
        [],
        {"options": {"columns": 1}},
        {"tags": [["a", "a", "1e999999", "0", "", "1"]]},
        {"tags": [1]},
        {"moved": [1, 2]},
    ],
)
def test_invalid_rules_and_marks_count_as_none(record):
    assert rules_of_line(zlib.compress(json.dumps(record).encode()), "t") == Rules(DEFAULTS, None)
    assert rules_of_line(b"?", "t") == Rules(DEFAULTS, None)
    assert unpack_mark(b"[]") is unpack_mark(b"{") is None


def test_a_collectors_points_get_the_tag_but_their_texts_stay():
    points = b'values,topic=a\\ b value_string="x\nvalues,topic=\\"y\\"" 1\nvalues,topic=c value=1 2\n'
    tagged = points.replace(b"values,topic=a", b"values,gateway=l\\ 1,topic=a")
    assert with_gateway_tag(points, "l 1") == tagged.replace(b"values,topic=c", b"values,gateway=l\\ 1,topic=c")


@pytest.mark.parametrize(("second_number", "size"), [(2, 1), (1, line_contacts.FACTS_BYTES_MAX)])
def test_line_is_not_complete_after_facts_that_are_missing_or_too_large(second_number, size):
    facts = LineFacts()
    facts.add("up", 0, False, b"first", 0)
    facts.add("up", second_number, False, b"x" * size, 0)
    facts.add("up", second_number + 1, True, b"complete", 5)
    assert (facts.messages, facts.complete) == ([b"first"], b"")
    facts.add("up", 0, True, b"complete", 6)
    assert (facts.messages, facts.complete_at) == ([], 6)


def test_facts_of_lines_behind_a_line_share_the_limit_of_its_round():
    facts = LineFacts()
    for number in range(3000):
        facts.add("uplink", number, True, b"[]", 1, f"cell-{number}")
    assert facts.fault and 1000 < len(facts.relayed) < 3000
    facts.add("uplink", 0, False, b"[]", 1)
    assert not facts.fault and not facts.relayed


def test_name_goes_only_to_a_login_without_rows_and_the_names_are_limited():
    names, core = LineNames(), core_of(broker())
    names.load(json.dumps({f"line-{number}": f"line-{number}" for number in range(LOGINS_MAX)}))
    names.reassigned(core, "line-1", "line-2")
    names.reassigned(core, "line-3", "renamed")
    names.reassigned(core, "no line", "other")
    assert [names.of(login) for login in ("line-2", "renamed", "other")] == ["line-2", "line-3", "other"]
    names.connected(core, "new")
    assert len(names.by_login) == LOGINS_MAX and "new" in names.by_login
