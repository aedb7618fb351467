"""Tell which fields a visitor has edited, so that an old page does not undo what somebody has changed since."""

import hashlib
import json
from collections.abc import Mapping
from typing import Any, Final

WAS: Final = "was"  # the hidden field with a digest of each text that the form began with
type Texts = Mapping[str, str]


def began_with(posted: Texts, present: Texts) -> dict[str, str]:
    """Return the digests of the texts that the visitor saw. A request that does not tell them has seen the present."""
    try:
        was: Any = json.loads(posted.get(WAS, ""))
        return {name: str(was[name]) for name in present}
    except ValueError, KeyError, TypeError, RecursionError:
        return {name: digest(text) for name, text in present.items()}


def digest(text: str) -> str:
    return hashlib.blake2b(text.encode(), digest_size=8).hexdigest()
