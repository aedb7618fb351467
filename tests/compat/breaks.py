"""The intended breaks since the latest release. Empty both tables after a release.

Each key is a regular expression for the start of a line that the test prints. Its value is words of the upgrade notes
that name the break, such as "`--original`".
"""

import re

_CONSTANT_FIELDS = "`offered` and `without`"
_COUNTS_OF_MESSAGES = r"inflight|queued|matched|received|acknowledged|stored_at|counters\.\w+"

# Lines of interface.txt, such as r"cli forebay resend --original\b"
OF_INTERFACE: dict[str, str] = {
    r"json (.*\.history|api /history \.result|history show )\.(offered|without) ": _CONSTANT_FIELDS,
    r"problem device_clock_stopped ": "`device_clock_stopped`",
}

# Differences in the answers to script.py, as "STEP | PATH: ...", such as r"\w+: output show .* \| \.json\.gzip"
OF_ANSWERS: dict[str, str] = {
    r"(.*\.history|\w+: history show \| \.json)\.(offered|without): ": _CONSTANT_FIELDS,
    r"(faults|changed|rights): .* \| \.json.*\.interruptions": "is now an interruption",
    rf"(faults|changed|rights): .* \| \.json.*\.({_COUNTS_OF_MESSAGES}): ": "get a bad row",
}


def assert_lists_exactly(intended: dict[str, str], found: list[str]) -> None:
    unlisted = [line for line in found if not any(re.match(pattern, line) for pattern in intended)]
    assert not unlisted, "\n".join(["mend these, or list them in breaks.py and in the upgrade notes:", *unlisted])
    stale = [pattern for pattern in intended if not any(re.match(pattern, line) for line in found)]
    assert not stale, f"these breaks do not occur: {stale}"
