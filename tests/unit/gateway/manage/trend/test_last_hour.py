"""The small charts of a machine's page read only the topics of its series."""

import pytest

from gateway.broker.history.revisions.revisions import Revisions
from gateway.manage.trend import last_hour as module
from tests.support.history_files import DATA_TOPIC, MINUTE, T0, write_history
from tests.support.sparkplug import spb_bytes as spb
from tests.unit.gateway.manage.prepared import prepared


@pytest.fixture
def gateway(tmp_path, monkeypatch):
    others = [(f"site/tag{number}", b'{"force":1}', T0) for number in range(100)]
    own = [("line/press", b'{"force":5}', T0), (DATA_TOPIC, spb.data(1, 7, T0), T0)]
    write_history(tmp_path, [others + own])
    monkeypatch.setattr(module, "utc_ms", lambda: T0 + MINUTE)
    return prepared(tmp_path)


@pytest.mark.parametrize(("series", "value"), [("line/press", 5), ("g/press", 7)], ids=["topic", "node"])
def test_a_chart_has_its_values_and_looks_at_no_other_topic(gateway, monkeypatch, series, value):
    looked_at, real = set(), Revisions.stored_topics
    monkeypatch.setattr(Revisions, "stored_topics", lambda self, topic: looked_at.add(topic) or real(self, topic))
    (chart,) = module.last_hour(gateway, bool, [(series, "force")])
    assert chart["points"] == [(T0, value)]
    assert len(looked_at) == 1
