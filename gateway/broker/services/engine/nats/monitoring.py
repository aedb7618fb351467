"""Asks NATS servers, at their monitoring addresses, whether they sync each message before they acknowledge it."""

import asyncio
import json
from collections.abc import Sequence
from typing import Final

from gateway.common.util import http_client
from gateway.common.util.tls_client import system_context

TIMEOUT_S: Final = 2.0


async def syncs(addresses: Sequence[str]) -> str:
    """Return the worst result among the responding servers: "always", "not always" or "unknown"."""
    if not addresses:
        return "unknown"
    found = await asyncio.gather(*(asyncio.to_thread(_ask, address) for address in addresses))
    for word in ("not always", "unknown"):
        if word in found:
            return word
    return "always"


def _ask(address: str) -> str:
    try:
        context = system_context() if address.startswith("https:") else None
        with http_client.open_url(f"{address}/jsz", context, TIMEOUT_S, follows_redirects=True) as answer:
            config = json.load(answer)["config"]
            return "always" if config.get("sync_always") else "not always"
    except (*http_client.ERRORS, ValueError, KeyError, TypeError, AttributeError, RecursionError):
        return "unknown"
