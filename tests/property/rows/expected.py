"""What a user expects of a table, given only what a device has measured. Nothing here knows how ties are chosen.

A measurement is a time and the values of some tags. A table maps (tag, time, tie) to a value.
"""

from collections import Counter, defaultdict
from typing import NamedTuple


class Faults(NamedTuple):
    lost: int  # values without a row
    doubled: int  # rows beyond the measured values
    mixed: int  # measurements that a join by time and tie does not find as they were sent
    wrong_last: int  # times under which a tag's highest tie does not have its last value
    shifted: int  # values that are alone under their time, and yet have a tie


def faults_of(measurements, table):
    """A value that repeats its predecessor under one time needs no row, but may have one."""
    measured, needed, last_measured = Counter(), Counter(), {}
    for time, values in measurements:
        for tag, value in values.items():
            measured[tag, time, value] += 1
            needed[tag, time, value] += last_measured.get((tag, time)) != value
            last_measured[tag, time] = value

    stored, last_stored, joined, ties = Counter(), {}, defaultdict(dict), defaultdict(list)
    for (tag, time, tie), value in sorted(table.items()):
        stored[tag, time, value] += 1
        last_stored[tag, time] = joined[time, tie][tag] = value
        ties[tag, time].append(tie)
    found_whole = {(time, frozenset(values.items())) for (time, _tie), values in joined.items()}
    return Faults(
        lost=(needed - stored).total(),
        doubled=(stored - measured).total(),
        mixed=sum((time, frozenset(values.items())) not in found_whole for time, values in measurements),
        wrong_last=sum(last_stored.get(key) != value for key, value in last_measured.items()),
        shifted=sum(len(used) == 1 and used != [0] for used in ties.values()),
    )
