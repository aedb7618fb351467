"""Replace some ports of a router, for tests of the services."""

from types import SimpleNamespace


def port_lookup(ports, otherwise=None):
    """Return a stand-in for ``Router.port``. It takes a port from ``ports``, by class, or else from ``otherwise``."""
    return lambda make: ports[make] if make in ports or otherwise is None else otherwise(make)


def router_with(ports):
    """Return a router that has nothing but these ports."""
    return SimpleNamespace(port=port_lookup(ports))


def replace_ports(mock_router, ports):
    mock_router.port = port_lookup(ports, mock_router.port)
