"""How ``forebay doctor`` prints the notes of many topics."""

from gateway.cli.monitor import doctor
from gateway.manage.doctor import doubts
from gateway.manage.doctor.finding import Report


def test_equal_notes_are_printed_once_and_harm_for_each_topic(capsys):
    found = [{"topic": f"plug{n}", "text": "a time has no zone", "command": f"fix plug{n}"} for n in range(6)]
    found += [{"topic": "meter", "text": "a number is in quotes", "command": "fix meter"}]
    found += [{"topic": f"hub{n}", "text": "", "observed": "mixed", "command": f"fix hub{n}"} for n in range(2)]
    doctor._print(Report(3600, findings=list(doubts.check(found))))
    out = capsys.readouterr().out
    assert (out.count("[values_in_doubt]"), out.count("[values_misread]")) == (2, 2)
    assert "fix: fix plug0" in out and "the same note on plug1, plug2, plug3 and 2 more" in out
    assert "7 notes" in out
