"""Keep an import from EMQX or TBMQ from granting more access. Their users, ACLs, listeners and bridges are not
converted.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Final

from gateway.core.base.acl import ANONYMOUS
from gateway.imports.table import FileSetting, ImportFileError, plain

_OFF: Final = ("false", "[]", "verify_none", "")
_BRIDGE: Final = re.compile(r"((?:bridges|connectors)\.[^.]+\.[^.]+)\.(?:servers?|url|bootstrap_hosts)")
_AUTHENTICATES: Final = re.compile(
    r"(?:listeners\.[^.]+\.[^.]+\.)?authentication(?:\..*)?|listeners\..*\.(?:verify|fail_if_no_peer_cert)"
    r"|security[._]mqtt[._].*enabled|listener[._](?:ssl|wss)[._]enabled",
    re.IGNORECASE,
)
_AUTHORIZES: Final = re.compile(r"authorization\.(?:sources.*|no_match)|security[._]mqtt[._].*enabled", re.IGNORECASE)


def restrictions(given: Mapping[str, FileSetting]) -> Iterator[tuple[FileSetting, str, object, str]]:
    """Yield (cause, setting, value, remark) for each restriction that the original needs.

    Raises ImportFileError for a bridge, whose messages would no longer be forwarded.
    """
    for item in given.values():
        bridge = _BRIDGE.fullmatch(item.name)
        if bridge and _is_on(given.get(f"{bridge[1]}.enable")):
            raise ImportFileError(
                f"line {item.line}: {plain(item.name)}: cannot be imported safely: bridges are not converted; remove "
                "this one to import the rest, then use forebay uplink add"
            )
    active = [item for item in given.values() if _is_on(item)]
    for item in [item for item in active if _AUTHENTICATES.fullmatch(item.name)][:1]:
        yield item, "allow_anonymous", "false", "all clients are refused until you add users with forebay user add"
    for item in [item for item in active if _AUTHORIZES.fullmatch(item.name) and item.text != "allow"][:1]:
        rule = {"deny": "readwrite", "topic": "#", "role": ANONYMOUS}  # any rule makes deny the default
        yield item, "acl", [rule], "all topics are denied until you give users a role or rules with forebay acl allow"


def _is_on(item: FileSetting | None) -> bool:
    """Tell whether a flag is on. A value that is not in the file counts as on."""
    return item is None or item.text is None or "".join(str(item.text).lower().split()) not in _OFF
