"""An OPC UA server with a history, for the client's gap filling."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Any

from drivers.opcua import structures
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, DataValue, NodeId, Variant
from tests.drivers.opcua.scripted_server import Server, Session
from tests.virtual_time import now_ns

WALL_NS = 1_700_000_000 * 10**9
MS = 1_000_000


class RecordingServer(Server):
    """Reports and records each change: in its history after `lag_ms`, with times as coarse as `tick_ms`."""

    def __init__(self) -> None:
        super().__init__()
        self.lag_ms = 0
        self.tick_ms = 1
        self.ahead_ms = 0  # of our clock
        self.page_ms = 0  # which each page of the history takes
        self.points_max = 1000
        self.has_points = True  # else a full page is all that says that there are more
        self.status_of_nothing = StatusCode.Good  # some say BadNoData where nothing was recorded
        self.signals: dict[str, list[tuple[int, DataValue]]] = {}  # since when each is in the history

    def make_session(self) -> Session:
        return RecordingSession(self)

    def change(self, name: str) -> None:
        """The next number."""
        signal = self.signals.setdefault(name, [])
        time_ms = now_ns() // MS + self.ahead_ms
        time_ns = WALL_NS + time_ms // self.tick_ms * self.tick_ms * MS
        value = DataValue(Variant(BuiltInType.DOUBLE, float(len(signal))), 0, time_ns, None)
        signal.append((now_ns() + self.lag_ms * MS, value))
        if self.session is not None:
            self.session.changed(name, value)  # type: ignore[attr-defined] # it is a RecordingSession

    def value(self, node: NodeId) -> DataValue:
        return self.signals[str(node.identifier)][-1][1]


class RecordingSession(Session):
    """Queues as the client wants them; the oldest gives way, and the next one says so."""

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

    def CreateMonitoredItemsRequest(self, asked: Any) -> Any:
        for one in asked.ItemsToCreate:
            self.queues[one.RequestedParameters.ClientHandle] = deque(
                maxlen=one.RequestedParameters.QueueSize
            )
        return super().CreateMonitoredItemsRequest(asked)

    def report(self, subscription: int, values: list[tuple[int, DataValue]]) -> None:
        for handle, value in values:
            self.queues[handle].append(value)

    def changed(self, name: str, value: DataValue) -> None:
        for handle, node in self.items.get(1, []):
            if node.identifier == name:
                queue = self.queues[handle]
                is_full = len(queue) == queue.maxlen
                queue.append(value)
                if is_full:
                    queue[0] = queue[0]._replace(status=0x480)

    async def PublishRequest(self, asked: Any) -> Any:
        await asyncio.sleep(0.05)
        found = [(handle, value) for handle, queue in self.queues.items() for value in queue]
        for queue in self.queues.values():
            queue.clear()
        items = [structures.MonitoredItemNotification(client_handle=one, value=value) for one, value in found]
        data = [structures.DataChangeNotification(monitored_items=items)] if items else []
        message = structures.NotificationMessage(sequence_number=1, notification_data=data)
        return structures.PublishResponse(subscription_id=1, notification_message=message)

    async def ask(self, request: Any, *, timeout_s: float | None = None) -> Any:
        if type(request).__name__ == "PublishRequest":
            async with self.turn:  # in the order in which they were asked
                return await super().ask(request, timeout_s=timeout_s)
        answer = await super().ask(request, timeout_s=timeout_s)
        if type(request).__name__ == "HistoryReadRequest":
            await asyncio.sleep(self.server.page_ms / 1000)  # type: ignore[attr-defined] # as above
        return answer

    def HistoryReadRequest(self, asked: Any) -> Any:
        return structures.HistoryReadResponse(
            results=[self.past(asked.HistoryReadDetails, one) for one in asked.NodesToRead]
        )

    def past(self, details: Any, asked: Any) -> Any:
        """Of [begin, end), as Part 11 has it."""
        begin_ns, end_ns = (int(one.timestamp() * 1e6) * 1000 for one in (details.StartTime, details.EndTime))
        signal = self.server.signals[asked.NodeId.Identifier]  # type: ignore[attr-defined] # as above
        found = [
            value
            for since_ns, value in signal
            if since_ns <= now_ns() and begin_ns <= value.source_time_ns < end_ns
        ]
        if not found:
            return structures.HistoryReadResult(status_code=self.server.status_of_nothing)  # type: ignore[attr-defined] # as above
        first = int(asked.ContinuationPoint or 0)
        end = first + details.NumValuesPerNode
        self.points -= bool(asked.ContinuationPoint)
        if end < len(found):
            if self.points >= self.server.points_max:  # type: ignore[attr-defined] # as above
                return structures.HistoryReadResult(status_code=StatusCode.BadNoContinuationPoints)
            self.points += 1
        is_whole = end >= len(found) or not self.server.has_points  # type: ignore[attr-defined] # as above
        return structures.HistoryReadResult(
            status_code=StatusCode.Good,
            continuation_point=None if is_whole else b"%d" % end,
            history_data=structures.HistoryData(data_values=found[first:end]),
        )
