"""The operation ``sources.overview``.

``operations/sources.py`` offers it with the others. A command that only reads the list imports it from here, which
saves loading all that edits the settings.
"""

from gateway.common.auth.tokens import READ_ONLY
from gateway.common.status.sources import SourceOverview
from gateway.manage.gateway import Gateway
from gateway.manage.machines.source_lookup import read_overview
from gateway.manage.operation import operation


@operation("GET", "/sources/overview", READ_ONLY)
def overview(gateway: Gateway) -> SourceOverview:
    """List all sources, the busiest first, and the clients that were refused in the last 24 hours."""
    return read_overview(gateway)
