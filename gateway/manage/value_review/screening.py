"""Tell cheaply whether a topic may show harm. The health asks this for hundreds of topics, and reviews only those.

Only one message is parsed. The others are searched as bytes.
"""

import json
import re
from collections.abc import Sequence

from gateway.manage.value_review.fields import Leaf, Parsed
from gateway.manage.value_review.harm import is_id_or_name, may_be_quality
from gateway.manage.value_review.series import may_identify
from gateway.values.recent import Message


def may_show_harm(own: Parsed, others: Sequence[Message]) -> bool:
    contents: dict[str, object] = {}
    for leaf in own.leaves:
        if may_be_quality(leaf) and _has_opc_code(leaf, [own.message, *others]):
            return True
        if may_identify(leaf) and is_id_or_name(leaf):
            if leaf.path in contents:  # in another item of a list
                has_changed = contents[leaf.path] != leaf.content
            else:
                has_changed = _changes(leaf, own.message, others)
            if has_changed:
                return True
            contents[leaf.path] = leaf.content
    return False


def _has_opc_code(leaf: Leaf, messages: Sequence[Message]) -> bool:
    pattern = re.compile(re.escape(leaf.key.encode(errors="replace")) + rb"\W+(192|216|\d{10}|Bad|Uncertain)")
    return any(pattern.search(message.payload) for message in messages)


def _changes(leaf: Leaf, own: Message, others: Sequence[Message]) -> bool:
    """Tell whether another message may give the field another content."""
    field = re.search(re.escape(json.dumps(leaf.key).encode()) + rb'\s*:\s*("[^"]*"|[^,}]*[,}])', own.payload)
    return field is None or any(field[0] not in other.payload for other in others)
