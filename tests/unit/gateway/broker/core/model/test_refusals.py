from gateway.broker.core.model.publishers import CERTIFICATES_MAX, CLIENTS_MAX, TOPICS_MAX, Presented, Publishers
from gateway.broker.core.model.refusals import ENTRIES_MAX, REMEMBERED_MS, Refusals


def test_repeated_refusal_outlasts_any_number_of_single_ones():
    refusals = Refusals()
    for number in range(3 * ENTRIES_MAX):
        refusals.add("10.0.0.9:1", "x" * 9999, f"guess{number}", "unknown user", number)
        refusals.add(f"10.0.0.7:{number}", "press", "press", "wrong password", number)
    rows = refusals.recent(1000, 0)
    assert (len(rows), rows[0]["user"], rows[0]["count"]) == (ENTRIES_MAX, "press", 3 * ENTRIES_MAX)
    assert refusals.recent(REMEMBERED_MS + 1000, 0) == []


def test_counts_and_certificates_are_limited():
    publishers = Publishers()
    for number in range(CERTIFICATES_MAX + 1):
        publishers.counts_of("press", "press").note(str(number), 1)
        publishers.counts_of("", str(number)).note("t", 0)
        publishers.note_certificate(str(number), Presented(1, ""))
    taken = publishers.take_counts()
    assert (len(taken), len(taken[0][1]), len(publishers.certificates)) == (CLIENTS_MAX, TOPICS_MAX, CERTIFICATES_MAX)
    assert publishers.take_counts() == []
