"""Read the nodes of an OPC UA server, and convert their values."""

import base64
import datetime
import math
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from typing import Final, final

from asyncua import ua
from asyncua.client.ua_session import UaSession

from gateway.common.settings.plc.tag_table import Tag
from gateway.connectors.inputs.model import InputError, Sample, sample, shortest_single, text_of
from gateway.values.model import BAD, GOOD, UNCERTAIN

PER_REQUEST: Final = 100  # operations, unless the server takes fewer
READS: Final = ua.ObjectIds.Server_ServerCapabilities_OperationLimits_MaxNodesPerRead
ITEMS: Final = ua.ObjectIds.Server_ServerCapabilities_OperationLimits_MaxMonitoredItemsPerCall
FIRST_MOVABLE: Final = 2  # the namespaces 0 and 1 are always those of the standard and of the server itself
STRUCTURE: Final = "structures are not supported: choose their members"
_EPOCH: Final = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
_MS: Final = datetime.timedelta(milliseconds=1)


def ms_of(time: datetime.datetime | None) -> int:
    """Return UTC ms, or 0 for a time that is not set."""
    if time is None:
        return 0
    age = time - _EPOCH  # dividing it by _MS would take twice as long, for each value
    return 0 if age.days < 0 else 86_400_000 * age.days + 1000 * age.seconds + age.microseconds // 1000


def datetime_of(ms: int) -> datetime.datetime:
    return _EPOCH + ms * _MS


def sample_of(tag: Tag, data: ua.DataValue, time: int) -> Sample:
    status, variant = data.StatusCode, data.Value
    severity = 0 if status is None else status.value >> 30
    if status is not None and severity > 1:
        return Sample(tag.name, None, time, BAD, tag.unit, status.name)
    try:
        value = None if variant is None else _plain(variant.Value, variant.VariantType == ua.VariantType.Float)
    except TypeError:
        return Sample(tag.name, None, time, BAD, tag.unit, STRUCTURE)
    has_holes = isinstance(value, list) and None in value
    return sample(tag.name, value, time, UNCERTAIN if severity or has_holes else GOOD, tag.unit)


def _plain(value: object, is_single: bool) -> object:
    """Return a JSON value. Raises TypeError for a structure."""
    if isinstance(value, float):
        return shortest_single(value) if is_single else value
    if value is None or isinstance(value, int):
        return value
    if isinstance(value, str):
        return text_of(value.encode(errors="surrogateescape"))
    if isinstance(value, list):
        items = (_plain(item, is_single) for item in value)
        return [None if isinstance(item, float) and not math.isfinite(item) else item for item in items]
    if isinstance(value, datetime.datetime):
        return value.isoformat()
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, ua.LocalizedText):
        return _plain(value.Text, False)
    if isinstance(value, ua.NodeId | ua.QualifiedName):
        return value.to_string()
    if isinstance(value, ua.StatusCode):
        return value.name
    if isinstance(value, uuid.UUID):
        return str(value)
    raise TypeError


@final
class Nodes:
    """``namespace_uris`` has, for addresses with ns=, the namespace that the index once stood for."""

    def __init__(self, session: UaSession, namespace_uris: dict[str, str]) -> None:
        self.session = session
        self._namespace_uris = namespace_uris
        self._namespaces: list[str] = []
        self._limits = {READS: PER_REQUEST, ITEMS: PER_REQUEST}

    async def load_limits(self) -> None:
        for limit_node in self._limits:
            (found,) = await self.read([ua.NodeId(limit_node)])
            limit = found.Value and found.Value.Value
            if isinstance(limit, int) and limit > 0:
                self._limits[limit_node] = min(limit, PER_REQUEST)

    async def in_batches[T, R](
        self, limit: int, items: Sequence[T], call: Callable[[Sequence[T]], Awaitable[R]]
    ) -> AsyncIterator[tuple[Sequence[T], R]]:
        """Call a service within the limit READS or ITEMS. A limit that the server has not announced is learnt."""
        done = 0
        while done < len(items):
            batch = items[done : done + self._limits[limit]]
            try:
                result = await call(batch)
            except ua.uaerrors.BadTooManyOperations:
                if len(batch) == 1:
                    raise
                self._limits[limit] = len(batch) // 2
                continue
            yield batch, result
            done += len(batch)

    async def load_namespaces(self) -> None:
        (found,) = await self.read([ua.NodeId(ua.ObjectIds.Server_NamespaceArray)])
        self._namespaces = (found.Value and found.Value.Value) or []

    def namespace_uris_of(self, addresses: Iterable[str]) -> dict[str, str]:
        """Return the namespace of each address with ns=: the one that is remembered, or else the present one."""
        uris = {}
        for address in addresses:
            if address in self._namespace_uris:
                uris[address] = self._namespace_uris[address]
            elif address.startswith("ns=") and (uri := self._movable_uri(int(address[3:].partition(";")[0]))):
                uris[address] = uri
        return uris

    def _movable_uri(self, index: int) -> str:
        return self._namespaces[index] if FIRST_MOVABLE <= index < len(self._namespaces) else ""

    def address_of(self, node: ua.NodeId) -> str:
        """Return an address that keeps its meaning when the server renumbers its namespaces."""
        address: str = node.to_string()
        if (uri := self._movable_uri(node.NamespaceIndex)) and address.startswith("ns="):
            return f"nsu={uri.replace(';', '%3B')};{address.partition(';')[2]}"
        return address

    def lost_namespace(self, address: str) -> str:
        """Return the namespace of an address if the server does not have it, or else ""."""
        uri = self._uri_of(address)
        return "" if uri in self._namespaces else uri

    def _uri_of(self, address: str) -> str:
        if not address.startswith("nsu="):
            return self._namespace_uris.get(address, "")
        uri = address[4:].partition(";")[0]
        return uri if uri in self._namespaces else uri.replace("%3B", ";")

    def node_id(self, address: str) -> ua.NodeId:
        """Return the null node id, which every server refuses, if the address cannot be resolved."""
        try:
            if uri := self._uri_of(address):
                address = f"ns={self._namespaces.index(uri)};{address.partition(';')[2]}"
            namespace, _, rest = address.partition(";") if address.startswith("ns=") else ("ns=0", "", address)
            # from_string would split a string identifier at its semicolons
            node = ua.NodeId(rest[2:], int(namespace[3:])) if rest.startswith("s=") else ua.NodeId.from_string(address)
        except ValueError, ua.UaError:
            return ua.NodeId()
        is_large = node.NamespaceIndex >= 2**16 or (isinstance(node.Identifier, int) and node.Identifier >= 2**32)
        return ua.NodeId() if is_large else node

    async def read(self, nodes: Sequence[ua.NodeId], attribute: int = ua.AttributeIds.Value) -> list[ua.DataValue]:
        async def request(batch: Sequence[ua.NodeId]) -> list[ua.DataValue]:
            wanted = [ua.ReadValueId(NodeId=node, AttributeId=attribute) for node in batch]
            parameters = ua.ReadParameters(TimestampsToReturn=ua.TimestampsToReturn.Both, NodesToRead=wanted)
            values: list[ua.DataValue] = await self.session.read(parameters)
            return values

        found = [data async for _, values in self.in_batches(READS, nodes, request) for data in values]
        if len(found) != len(nodes):
            raise InputError("the server's answer lacks values")
        return found

    async def read_tags(self, tags: Sequence[Tag]) -> dict[Tag, ua.DataValue]:
        found = await self.read([self.node_id(tag.address) for tag in tags])
        return dict(zip(tags, found, strict=True))

    async def server_time(self, node: int = ua.ObjectIds.Server_ServerStatus_CurrentTime) -> int:
        """Return one of the server's times, or 0."""
        (found,) = await self.read([ua.NodeId(node)])
        value = found.Value and found.Value.Value
        return ms_of(value) if isinstance(value, datetime.datetime) else 0

    async def condition(self) -> tuple[int | None, int | None]:
        """Return the server's state and its service level. Each is None if the server hides it."""
        nodes = [ua.NodeId(ua.ObjectIds.Server_ServerStatus_State), ua.NodeId(ua.ObjectIds.Server_ServiceLevel)]
        values = [data.Value and data.Value.Value for data in await self.read(nodes)]
        state, service_level = (value if isinstance(value, int) else None for value in values)
        return state, service_level

    async def start_time(self) -> int:
        return await self.server_time(ua.ObjectIds.Server_ServerStatus_StartTime)
