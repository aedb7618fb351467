"""The health verdict in the header and on the overview."""

from gateway.broker.services.alarms import faults
from gateway.common.problems.catalogue import PROBLEMS, UPLINK_OFFLINE
from gateway.manage.wording.problem_lines import problem_lines
from gateway.web.views import advice


def reason(level, code, text):
    (problem,) = [name for name, row in PROBLEMS.items() if row is UPLINK_OFFLINE]
    return {
        "level": level,
        "code": code,
        "text": text,
        "next_step": "",
        "subject": text,
        "problem": problem,
        "fields": {},
    }


HEALTH = {
    "verdict": "failing",
    "reasons": [
        reason("failing", "nothing_collected", "none"),
        reason("attention", "uplink_offline", "hq"),
        reason("attention", "uplink_offline", "cloud"),
    ],
}


def test_the_header_has_the_worst_level_and_counts_the_lines():
    header = advice.header(problem_lines(HEALTH["reasons"], []), "")
    assert header == {"level": "bad", "verdict": "failing", "text": "3 problems", "title": "none"}
    assert len(advice.without_first_steps(HEALTH["reasons"])) == 2


def test_a_missing_verdict_is_bad_only_with_an_error():
    assert advice.header(None, "")["level"] == "checking"
    assert advice.header(None, "stopped").items() >= {"level": "bad", "text": "No broker: stopped"}.items()


def test_an_offline_uplink_shows_its_own_cause_and_step():
    found = faults.of_offline_uplink(
        {"name": "cloud", "state": "waiting", "error": "Connection refused", "error_code": "unreachable"}
    )
    shown = advice.reason_of(found.as_reason(), True)
    assert (shown["cause"], shown["step"].startswith("Start the server")) == ("Connection refused", True)


def test_a_link_quotes_its_values_and_is_left_out_if_one_is_missing():
    assert advice.href_of("/x/{subject}?t={topic}", "a/b", {"topic": "#&"}) == "/x/a%2Fb?t=%23%26"
    assert advice.href_of("/x?t={topic}", "a", {}) == ""
