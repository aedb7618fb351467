"""An output's state on one line."""

from gateway.common.status.outputs import output_text


def test_text_has_dead_letters_and_also_a_repair_of_the_whole_history():
    row = {"state": "failing", "error": "full", "values": 7, "dead_letters": 2, "repairing_since": 0}
    assert output_text(row) == "failing: full; 2 refused messages are kept; lost rows are being written again"
