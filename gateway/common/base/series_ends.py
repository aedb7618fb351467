"""The mark of a message with which the gateway ends series, and which only destinations of values get.

Such a message has the topic of its source, and a null value of bad quality for each address. So subscriptions and the
ACL apply to it as to the source's own messages. Its mark has the stored topic and names, so no revision changes its
rows.

A message with the mark FIRST_ROWS repeats last values as they were sent. It is tagged like any message of its source,
so a correction of the tags corrects its rows too.
"""

import json
from decimal import Decimal
from typing import Final

from gateway.common.base.source_tags import TagRule, TopicTags

FIRST_ROWS: Final = b'["first rows",{}]'  # it is stored in the form of an end
ELEMENT: Final = "\x1e\x1f"  # in a metric's name, it stands for the slash before an element of an array


def metric_for(address: str, whole: str) -> str:
    """Return the name of the Sparkplug metric that gives a value. ``whole`` is its array or DataSet, if it has one."""
    return whole + ELEMENT + address[len(whole) + 1 :] if whole else address


def pack_ends(stored_topic: str, names: dict[str, str]) -> bytes:
    """``names`` has the stored name of each address."""
    return json.dumps([stored_topic, names], separators=(",", ":")).encode()


def is_valid_mark(packed: bytes) -> bool:
    """Check a mark that another gateway has sent."""
    try:
        tags_of_ends(packed)
    except ValueError, TypeError, AttributeError, RecursionError:
        return False
    return True


def tags_of_ends(packed: bytes) -> TopicTags:
    stored_topic, names = json.loads(packed)
    rules = {
        str(address): TagRule(str(name), str(address), "", Decimal(1), Decimal(0), "", True)
        for address, name in names.items()
    }
    return TopicTags(str(stored_topic), True, rules)
