"""The topic filters for everything that Sparkplug nodes publish."""

from collections.abc import Sequence
from typing import Final

_TYPES: Final = ("NBIRTH", "NDATA", "NDEATH", "DBIRTH", "DDATA", "DDEATH")


def node_filters(nodes: Sequence[str]) -> list[str]:
    """Select these groups or "GROUP/NODE" names, or all nodes if there are none."""
    scopes = [name.split("/") if "/" in name else [name, "+"] for name in nodes] or [["+", "+"]]
    return [
        f"spBv1.0/{group}/{kind}/{node}{'/+' if kind.startswith('D') else ''}"
        for group, node in scopes
        for kind in _TYPES
    ]
