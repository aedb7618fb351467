"""The names under which problems know a listed source."""

from gateway.broker.machines.sources import node_of
from gateway.common.status.sources import ADDED, SourceSummary


def subjects_of(source: SourceSummary) -> set[str]:
    """Return the names under which the problems know a source."""
    names = {source["name"]}
    if source["kind"] not in ADDED:
        names.update(filter(None, map(node_of, source["topics"])))
    names.update(client_names(source))
    if source["kind"] in ADDED:
        names.update(filter(None, (source["login"], source["input"], source["declaration"])))
    return names


def client_names(source: SourceSummary) -> set[str]:
    """A client without a persistent session is not among the clients while it is off."""
    names = {client["client_id"] for client in source["clients"]}
    return names | {source["client_name"]} if "client_name" in source else names
