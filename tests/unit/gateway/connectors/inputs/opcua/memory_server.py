"""An OPC UA session and its connection in memory. The server's clock is an hour behind the gateway's."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

from asyncua import ua

from gateway.connectors.inputs.opcua.nodes import datetime_of
from tests.unit.gateway.connectors.inputs.opcua.variants import variant_of
from tests.unit.gateway.connectors.inputs.virtual_time import elapsed_ms

T = 1_790_000_000_000
BEHIND_MS = 3_600_000


def server_now():
    return T + elapsed_ms()


def dated(value, time, status=0):
    return ua.DataValue(
        variant_of(value), ua.StatusCode(status), SourceTimestamp=datetime_of(time), ServerTimestamp=datetime_of(time)
    )


class Server:
    """``values`` and ``history`` are by a node's identifier."""

    def __init__(self):
        self.values = {"a": dated(1, T - 9), "b": dated(2, T - 9)}
        self.started, self.queue, self.has_session = T - 10**7, 50, False
        self.history, self.kept, self.items = {}, {}, {}
        self.acks, self.deleted, self.subscriptions, self.history_reads = [], [], [], []
        self.responses = asyncio.Queue()
        self.session, self.certificate_end = self, 77
        self.open, self.close_session, self.close = AsyncMock(), AsyncMock(), Mock()
        self.delete_subscriptions = AsyncMock()
        self.transfer_subscriptions = AsyncMock(return_value=[ua.TransferResult()])

    async def resume_session(self, saved):
        return self.has_session

    async def create_session(self, saved, timeout_ms):
        self.has_session, self.session_ms = True, timeout_ms
        saved.token, saved.session_ms = "i=5", 90_000

    async def read(self, parameters):
        return [self._attribute(wanted.NodeId.Identifier, wanted.AttributeId) for wanted in parameters.NodesToRead]

    def _attribute(self, name, attribute):
        if attribute == ua.AttributeIds.AccessLevel:
            return ua.DataValue(variant_of(5 if name in self.history else 3))
        if name == ua.ObjectIds.Server_ServerStatus_CurrentTime:
            return ua.DataValue(variant_of(datetime_of(server_now())))
        if name == ua.ObjectIds.Server_ServerStatus_StartTime:
            return ua.DataValue(variant_of(datetime_of(self.started)))
        return self.values.get(name, ua.DataValue())

    async def create_subscription(self, wanted, _callback):
        self.subscriptions.append(wanted)
        return await self.update_subscription(wanted)

    async def update_subscription(self, _wanted):
        return ua.CreateSubscriptionResult(len(self.subscriptions), 1000, 120, 2)

    async def create_monitored_items(self, parameters):
        results = []
        for item in parameters.ItemsToCreate:
            name = item.ItemToMonitor.NodeId.Identifier
            self.items[name] = item.RequestedParameters
            status = ua.StatusCode(0 if name in self.values else ua.StatusCodes.BadNodeIdUnknown)
            results.append(ua.MonitoredItemCreateResult(status, ord(name), 1000, self.queue))
        return results

    async def delete_monitored_items(self, parameters):
        self.deleted += map(chr, parameters.MonitoredItemIds)

    async def history_read(self, request):
        """Ends a full page without a continuation point."""
        name, details = request.NodesToRead[0].NodeId.Identifier, request.HistoryReadDetails
        self.history_reads.append(name)
        if name not in self.history:
            raise ua.uaerrors.BadHistoryOperationUnsupported
        found = [data for data in self.history[name] if details.StartTime <= data.SourceTimestamp < details.EndTime]
        return [ua.HistoryReadResult(HistoryData=ua.HistoryData(found[: details.NumValuesPerNode]))]

    async def publish(self, acks):
        self.acks.append([ack.SequenceNumber for ack in acks])
        for ack in acks:
            self.kept.pop(ack.SequenceNumber, None)
        return await self.responses.get()

    async def republish(self, _subscription, number):
        if self.kept[number] is None:
            raise ua.uaerrors.BadMessageNotAvailable
        return self.kept[number]

    def message(self, number, **values):
        """Without values, it is a keep-alive message."""
        self.values |= values
        items = [ua.MonitoredItemNotification(self.items[name].ClientHandle, data) for name, data in values.items()]
        message = ua.NotificationMessage(number, datetime_of(server_now()), [])
        if items:
            message.NotificationData.append(ua.DataChangeNotification(items))
            self.kept[number] = message
        return message

    async def send(self, message, has_more=False, subscription=None):
        """Answer a Publish request, and let a second pass."""
        result = ua.PublishResult(subscription or len(self.subscriptions), list(self.kept), has_more, message)
        header = SimpleNamespace(Timestamp=message.PublishTime)
        self.responses.put_nowait(SimpleNamespace(Parameters=result, ResponseHeader=header))
        await asyncio.sleep(1)

    async def notify(self, number, **values):
        await self.send(self.message(number, **{name: dated(value, server_now()) for name, value in values.items()}))
