"""Which alarms share a notice."""

import json

from gateway.broker.services.alarms.notices import News, notices
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Key
from gateway.common.status.alarms import AlarmRow

COLLECTOR, SILENT, UNCOLLECTED = "collector_offline", "source_silent", "source_uncollected"


def test_only_sources_with_the_same_alarm_and_state_share_a_notice() -> None:
    active: list[AlarmRow] = [{"alarm": SILENT, "subject": f"m{n}", "text": "}"} for n in range(2000)]
    changes = [News(Key(alarm, name), "alarm", name) for alarm in (SILENT, COLLECTOR) for name in "ab"]
    changes += [News(Key(SILENT, "c"), "recovered", "c"), News(Key(UNCOLLECTED, "d"), "alarm", "d")]
    found = [json.loads(one.document) for one in notices(changes, active)]
    assert [(one["alarm"], one["subject"], one.get("subjects")) for one in found] == [
        (SILENT, "", ["a", "b"]),
        (COLLECTOR, "a", None),
        (COLLECTOR, "b", None),
        (SILENT, "c", None),
        (UNCOLLECTED, "d", None),
    ]
    assert found[0]["text"].endswith(": alarm: a, and 1 more like this")
    assert all(one["active"] == active for one in found)


def test_certificates_that_expire_together_share_a_notice() -> None:
    problems = (catalogue.CLIENT_CERTIFICATE_EXPIRING, catalogue.CLIENT_CERTIFICATE_EXPIRED)
    for problem in problems:
        (notice,) = notices([News(Key(problem.alarm, f"m{n}"), "alarm", "") for n in range(2000)], [])
        assert len(json.loads(notice.document)["subjects"]) == 2000


def test_few_changes_have_a_notice_each_with_its_time_and_next_step(monkeypatch):
    monkeypatch.setattr("time.time_ns", lambda: 1_234_000_000)
    alarm = catalogue.MESSAGES_DROPPED.found(dropped="1", period="")
    first, second = (
        json.loads(notice.document)
        for notice in notices([News(Key(SILENT, name), "alarm", name, alarm) for name in "ab"], [])
    )
    assert first["id"] != second["id"]
    assert (second["time"], second["level"], second["next_step"]) == (1234, alarm.problem.level, alarm.step)
    assert second["text"] == f"{second['gateway']}: alarm: b. Next step: {alarm.step}"


def test_side_topics_of_one_check_share_a_notice() -> None:
    changes = [News(Key(catalogue.TOPIC_UNCOLLECTED.alarm, name), "alarm", name) for name in "abc"]
    assert [json.loads(one.document)["subjects"] for one in notices(changes, [])] == [["a", "b", "c"]]
