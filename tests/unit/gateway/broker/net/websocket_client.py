"""Connect the client side of a WebSocket to a test's server."""

import asyncio

from gateway.broker.net.websocket import ClientWebSocket


async def dial(inner, host, port, path="/mqtt", tls=None):
    """Return the stream that ``inner.connection_made`` receives."""
    link = ClientWebSocket(inner, f"{host}:{port}", path)
    await asyncio.get_running_loop().create_connection(lambda: link, host, port, ssl=tls)
    return await link.opened
