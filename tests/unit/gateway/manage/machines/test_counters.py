"""The last value of a Sparkplug counter, which has stood still while other metrics went on."""

import pytest

from gateway.common.settings.groups.source_parts import Part
from gateway.manage.machines import counters
from tests.support import history_files
from tests.support.history_files import DATA_TOPIC, T0, write_history
from tests.support.sparkplug import spb_bytes as spb
from tests.unit.gateway.manage.prepared import prepared

PRESS = [Part("spBv1.0/g/+/press/#")]


def last_parts(folder, monkeypatch, changes, idle_messages):
    """The counter is born with 0, and has these changes. Only the force changes afterwards."""
    birth = spb.nbirth(0, 0, T0, spb.metric("force", alias=1), spb.metric("parts", 0, alias=2))
    monkeypatch.setattr(history_files, "BIRTH", history_files.BIRTH._replace(payload=birth))
    metrics = [spb.metric("", count, alias=2) for count in changes] + [spb.metric("", 5, alias=1)] * idle_messages
    messages = [
        (DATA_TOPIC, spb.payload(metric, time=T0 + 1000 * at, seq=at % 256), T0 + 1000 * at)
        for at, metric in enumerate(metrics, 1)
    ]
    write_history(folder, [messages])
    return [number.values[-1] for number in counters.last_numbers(prepared(folder), PRESS) if number.name == "parts"]


@pytest.mark.parametrize(("changes", "last"), [([7, 812], 812), ([], 0)])
def test_last_change_is_found_before_the_last_few_messages(tmp_path, monkeypatch, changes, last):
    assert last_parts(tmp_path, monkeypatch, changes, 300) == [last]


def test_value_of_the_birth_is_not_given_if_a_change_may_lie_beyond_the_search(tmp_path, monkeypatch):
    monkeypatch.setattr(counters, "STEADY_MESSAGES_MAX", 250)
    assert last_parts(tmp_path, monkeypatch, [812], 300) == []
