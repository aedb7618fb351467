"""Read docs/reference/doctor.md."""

import re


def severities(page: str) -> dict[str, str]:
    """Return the severity of each finding, from the tables and from the lists of names."""
    found = dict(re.findall(r"^\| `(\w+)` \| (error|warning|note)", page, re.MULTILINE))
    for severity, names in re.findall(r"^(Error|Warning)s: ([^.]+)", page, re.MULTILINE):
        found |= dict.fromkeys(re.findall(r"\w+", names), severity.lower())
    return found
