"""The health verdict in the header and on the overview."""

from gateway.broker.services.alarms import faults
from gateway.common.problems.catalogue import PROBLEMS, STORE_FULL, UPLINK_OFFLINE, UPLINK_REJECTED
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


def test_the_header_has_the_worst_reason_that_is_no_step_of_the_guide_and_counts_the_others():
    assert advice.header(HEALTH, "") == {"level": "bad", "text": "failing: none (and 2 more)"}
    assert advice.header(HEALTH, "", True) == {"level": "warn", "text": "attention: hq (and 1 more)"}


def test_a_missing_verdict_is_bad_only_with_an_error():
    assert advice.header(None, "")["level"] == "checking"
    assert advice.header(None, "stopped") == {"level": "bad", "text": "No broker: stopped"}


def test_an_offline_uplink_shows_its_own_cause_and_step():
    found = faults.of_offline_uplink(
        {"name": "cloud", "state": "waiting", "error": "Connection refused", "error_code": "unreachable"}
    )
    shown = advice.reason_of(found.as_reason(), True)
    assert (shown["cause"], shown["step"].startswith("Start the server")) == ("Connection refused", True)


def test_a_link_quotes_its_values_and_is_left_out_if_one_is_missing():
    assert advice.href_of("/x/{subject}?t={topic}", "a/b", {"topic": "#&"}) == "/x/a%2Fb?t=%23%26"
    assert advice.href_of("/x?t={topic}", "a", {}) == ""


def test_the_headline_speaks_of_missing_data_only_if_a_failing_problem_loses_some():
    def headline(*problems):
        reasons = [reason("failing", "", "text") | {"problem": problem.name} for problem in problems]
        return advice._headline({"verdict": "failing", "reasons": reasons})

    assert headline(UPLINK_REJECTED) == "Values cannot be delivered, but nothing is lost"
    assert headline(UPLINK_REJECTED, STORE_FULL) == "Data is missing or at risk"
