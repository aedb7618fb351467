"""How ``forebay doctor`` prints the notes of many topics."""

from gateway.cli.monitor.doctor_text import print_report
from gateway.manage.doctor import doubts
from gateway.manage.doctor.finding import Report, finding_of


def test_equal_notes_are_printed_once_and_a_few_fixes_each(capsys):
    found = [{"topic": f"plug{n}", "text": "a time has no zone", "command": f"fix plug{n}"} for n in range(6)]
    found += [{"topic": "meter", "text": "a number is in quotes", "command": "fix meter"}]
    print_report(Report(3600, findings=list(map(finding_of, doubts.check(found)))), None, [], everything=False)
    out = capsys.readouterr().out
    assert out.count("[values_in_doubt]") == 2
    assert "fix: fix plug0" in out and "6 times: plug0, plug1, plug2 and 3 more" in out
    assert "7 notes" in out
