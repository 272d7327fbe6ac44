"""An OPC UA server with a history, for the client's gap filling."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Any

from drivers.opcua import structures
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, DataValue, NodeId, Variant
from tests.drivers.opcua.scripted_server import Server, Session
from tests.support.virtual_time import now_ns

WALL_NS = 1_700_000_000 * 10**9
MS = 1_000_000


class RecordingServer(Server):
    """A server that reports and records each change.

    A change reaches the history after `lag_ms`, and timestamps have a resolution of `tick_ms`.
    """

    def __init__(self) -> None:
        super().__init__()
        self.lag_ms = 0
        self.tick_ms = 1
        self.ahead_ms = 0  # offset from the gateway's clock
        self.page_ms = 0  # response time for each page of the history
        self.points_max = 1000
        self.has_points = True  # without continuation points, only a full page indicates more values
        self.status_of_nothing = StatusCode.Good  # some servers return BadNoData for an empty range
        # each value with the time it enters the history
        self.signals: dict[str, list[tuple[int, DataValue]]] = {}

    def make_session(self) -> Session:
        return RecordingSession(self)

    def change(self, name: str) -> None:
        """Set the signal `name` to the next number."""
        signal = self.signals.setdefault(name, [])
        time_ms = now_ns() // MS + self.ahead_ms
        time_ns = WALL_NS + time_ms // self.tick_ms * self.tick_ms * MS
        value = DataValue(Variant(BuiltInType.DOUBLE, float(len(signal))), 0, time_ns, None)
        signal.append((now_ns() + self.lag_ms * MS, value))
        if self.session is not None:
            self.session.on_change(name, value)  # type: ignore[attr-defined] # it is a RecordingSession

    def value(self, node: NodeId) -> DataValue:
        return self.signals[str(node.identifier)][-1][1]


class RecordingSession(Session):
    """A session with queues of the requested size.

    A full queue drops its oldest value and sets the overflow bit on the next.
    """

    def __init__(self, server: Server) -> None:
        super().__init__(server)
        self.queues: dict[int, deque[DataValue]] = {}
        self.turn = asyncio.Lock()
        self.points = 0  # continuation points that are in use

    def read_one(self, node: Any) -> DataValue:
        if node.NamespaceIndex == 0 and node.Identifier == 2258:
            now = WALL_NS + now_ns() + self.server.ahead_ms * MS  # type: ignore[attr-defined] # as above
            return DataValue(Variant(BuiltInType.DATE_TIME, now), 0, None, None)
        return super().read_one(node)

    def CreateMonitoredItemsRequest(self, request: Any) -> Any:
        for item in request.ItemsToCreate:
            self.queues[item.RequestedParameters.ClientHandle] = deque(
                maxlen=item.RequestedParameters.QueueSize
            )
        return super().CreateMonitoredItemsRequest(request)

    def report(self, subscription: int, values: list[tuple[int, DataValue]]) -> None:
        for handle, value in values:
            self.queues[handle].append(value)

    def on_change(self, name: str, value: DataValue) -> None:
        for handle, node in self.items.get(1, []):
            if node.identifier == name:
                queue = self.queues[handle]
                is_full = len(queue) == queue.maxlen
                queue.append(value)
                if is_full:
                    queue[0] = queue[0]._replace(status=0x480)

    async def PublishRequest(self, request: Any) -> Any:
        await asyncio.sleep(0.05)
        pending = [(handle, value) for handle, queue in self.queues.items() for value in queue]
        for queue in self.queues.values():
            queue.clear()
        items = [
            structures.MonitoredItemNotification(client_handle=client_handle, value=value)
            for client_handle, value in pending
        ]
        data = [structures.DataChangeNotification(monitored_items=items)] if items else []
        message = structures.NotificationMessage(sequence_number=1, notification_data=data)
        return structures.PublishResponse(subscription_id=1, notification_message=message)

    async def send(self, request: Any, *, timeout_s: float | None = None) -> Any:
        if type(request).__name__ == "PublishRequest":
            async with self.turn:  # respond in request order
                return await super().send(request, timeout_s=timeout_s)
        response = await super().send(request, timeout_s=timeout_s)
        if type(request).__name__ == "HistoryReadRequest":
            await asyncio.sleep(self.server.page_ms / 1000)  # type: ignore[attr-defined] # as above
        return response

    def HistoryReadRequest(self, request: Any) -> Any:
        return structures.HistoryReadResponse(
            results=[self.past(request.HistoryReadDetails, node) for node in request.NodesToRead]
        )

    def past(self, details: Any, node: Any) -> Any:
        """Return a node's history for [begin, end), as specified in Part 11."""
        begin_ns, end_ns = (
            int(moment.timestamp() * 1e6) * 1000 for moment in (details.StartTime, details.EndTime)
        )
        signal = self.server.signals[node.NodeId.Identifier]  # type: ignore[attr-defined] # as above
        values = [
            value
            for since_ns, value in signal
            if since_ns <= now_ns() and begin_ns <= value.source_time_ns < end_ns
        ]
        if not values:
            return structures.HistoryReadResult(status_code=self.server.status_of_nothing)  # type: ignore[attr-defined]  # as above
        first = int(node.ContinuationPoint or 0)
        end = first + details.NumValuesPerNode
        self.points -= bool(node.ContinuationPoint)
        if end < len(values):
            if self.points >= self.server.points_max:  # type: ignore[attr-defined] # as above
                return structures.HistoryReadResult(status_code=StatusCode.BadNoContinuationPoints)
            self.points += 1
        is_whole = end >= len(values) or not self.server.has_points  # type: ignore[attr-defined] # as above
        return structures.HistoryReadResult(
            status_code=StatusCode.Good,
            continuation_point=None if is_whole else b"%d" % end,
            history_data=structures.HistoryData(data_values=values[first:end]),
        )
