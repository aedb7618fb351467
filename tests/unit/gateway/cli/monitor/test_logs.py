"""``forebay logs`` and ``audit``."""

from tests.unit.gateway.cli.scripted import Scripted, printed


def test_following_continues_after_the_last_entry():
    entries = [{"time_ms": 1000, "unit": "u", "message": "\x1b", "cursor": cursor} for cursor in "ab"]
    gateway = Scripted({"support.logs": (entries, [], KeyboardInterrupt())})
    assert printed(gateway.run("logs -f -n 5 --since 2m --boot -1")) == [r"00:00:01.000Z u: \x1b"] * 2
    query = {"lines": 5, "since_s": 120, "boot": -1}
    assert gateway.sent("support.logs") == [query] + [query | {"after": "b"}] * 2


def test_audit_marks_what_was_refused():
    entry = {"time_ms": 0, "author": "anna", "address": "", "operation": "login", "details": "", "result": "ok"}
    gateway = Scripted({"support.audit_log": [entry, entry | {"address": "pc", "result": "refused"}]})
    assert printed(gateway.run("audit")) == ["00:00:00.000Z anna: login", "00:00:00.000Z anna from pc: login (refused)"]
