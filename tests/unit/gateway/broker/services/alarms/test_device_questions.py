"""The health asks about a topic's devices until it has an answer."""

from types import SimpleNamespace

import pytest

from gateway.broker.services.alarms import value_marks
from gateway.broker.services.alarms.values import ALARMS_MAX, ValueWatch
from gateway.common.base.value_options import DEFAULTS
from gateway.common.settings.groups.source import SourceRules
from gateway.common.settings.table import Settings
from gateway.values.reader import read
from gateway.values.samples import Samples

NO_NODES = SimpleNamespace(
    nodes=list, state_port=SimpleNamespace(waits_for_clock=lambda: False, utc_ms=lambda now: now)
)


def watch_of(questions, marks=()):
    return ValueWatch(Samples(), NO_NODES, Settings(), {}, 0, marks, questions=lambda: questions)


def test_an_option_ends_the_question_before_the_next_message():
    watch = watch_of({"hall/ovens": "id"})
    (found,) = watch.found(0)
    assert "does the field id tell several devices apart" in found.text
    assert found.step.endswith("forebay source devices hall/ovens")
    row = {"name": "hall", "topic": "hall/#", "values": {"device_field": "none"}}
    watch.configure(Settings(source=list(SourceRules().parse([row]))))
    assert watch.found(0) == []


def test_logins_that_are_several_devices_are_not_asked_about_again_after_a_restart():
    questions = dict.fromkeys(("hall/ovens", "hall/saws"), "")
    watch = watch_of(questions)
    watch.keep_split("hall/ovens")
    restarted = watch_of(questions, value_marks.decode(watch.marks_to_save()))
    assert [found.subject for found in restarted.found(0)] == ["hall/saws"]


@pytest.mark.parametrize(("device_field", "names"), [("none", ["id", "t"]), ("id", ["b/t"])])
def test_an_answer_takes_back_the_ends_of_a_split(device_field, names):
    options = DEFAULTS._replace(device_field=device_field, hints=b'{"by":"id","ended":["id","t","boot"]}')
    result = read("hall/ovens", b'{"id":"b","t":1}', 1_799_100_000_000, True, options)
    assert [value.name for value in result.values] == names


def test_only_some_of_many_questions_are_asked_at_once():
    watch = watch_of({f"hall/{number}": "id" for number in range(1000)})
    assert len(watch.found(0)) == ALARMS_MAX
