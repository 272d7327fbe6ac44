"""A scripted server whose subscriptions follow Part 4: queues, sequence numbers, Republish and transfers."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from itertools import count
from typing import Any

from asyncua import ua

from drivers.opcua import structures
from drivers.opcua.client.connection.session import ServerSession
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, DataValue, NodeId, Variant
from tests.aio.memory import LoopClock
from tests.drivers.opcua.scripted_server import Server, Session
from tests.support.virtual_time import now_ns


class Subscription:
    def __init__(self, interval_ms: float, keep_alive_count: int) -> None:
        self.interval_ns = int(interval_ms * 1e6)
        self.keep_alive_ns = self.interval_ns * keep_alive_count
        self.items: dict[int, tuple[int, str | None]] = {}  # by id: client handle and node (None if deleted)
        self.queue: list[tuple[int, DataValue]] = []
        self.sequence = 1
        self.sent: dict[int, Any] = {}  # not acknowledged
        self.sent_ns = now_ns()
        self.has_started = False

    def is_due(self) -> bool:
        wait_ns = self.interval_ns if self.queue or not self.has_started else self.keep_alive_ns
        return now_ns() - self.sent_ns >= wait_ns

    def message(self) -> Any:
        self.sent_ns, self.has_started = now_ns(), True
        message = structures.NotificationMessage(sequence_number=self.sequence)
        if self.queue:
            items = [structures.MonitoredItemNotification(*pair) for pair in self.queue]
            message.notification_data = [structures.DataChangeNotification(monitored_items=items)]
            self.sent[self.sequence], self.queue = message, []
            self.sequence = self.sequence % 0xFFFF_FFFF + 1
        return message


class LastingServer(Server):
    """A server whose subscriptions outlive a connection.

    `is_silent` drops responses, and `cut()` resets the connection.
    """

    def __init__(self) -> None:
        super().__init__()
        self.subscriptions: dict[int, Subscription] = {}
        self.ids = count(1)
        self.started_ns = 1
        self.keeps_sessions = self.can_transfer = self.can_republish = True
        self.is_silent = False
        self.publish_limit = 100
        self.publish_faults: list[int] = []  # status codes for the next Publish requests
        self.queue_max = 1 << 30
        self.sampling_min_ms = self.publishing_min_ms = 0.0
        self.refused: dict[str, int] = {}  # status of CreateMonitoredItems, by node
        self.write_status = self.write_fault = 0

    @asynccontextmanager
    async def open(self, model: Any, trust: Any, left: Any) -> AsyncIterator[ServerSession]:
        async with super().open(model, trust, left) as session:
            assert isinstance(session, LastingSession)
            if left.is_open and self.keeps_sessions:
                vars(session)["is_reactivated"] = left.should_resume
                if not left.should_resume:
                    self.subscriptions.clear()
            left.keep(None)
            publishing = asyncio.create_task(session.publish())
            try:
                yield session
            finally:
                publishing.cancel()
                if session.is_cut or session.is_unresponsive:
                    left.keep(session)
                else:
                    self.subscriptions.clear()

    def make_session(self) -> Session:
        return LastingSession(self)

    def cut(self) -> None:
        self.is_there = False
        assert isinstance(self.session, LastingSession)
        self.session.is_cut = True
        while self.session.waiting:
            self.session.respond(ConnectionResetError("cut"))

    def set(self, name: str, value: float | DataValue) -> None:
        if not isinstance(value, DataValue):
            value = DataValue(Variant(BuiltInType.DOUBLE, float(value)), 0, LoopClock().wall_ns())
        self.values[name] = value
        for subscription in self.subscriptions.values():
            subscription.queue += [
                (handle, value) for handle, node in subscription.items.values() if node == name
            ]

    def delete(self, name: str, status: int = StatusCode.BadNodeIdUnknown) -> None:
        """Report the status once. The monitored items stay, detached from any later node."""
        self.set(name, DataValue(None, status))
        self.refused[name] = status
        for subscription in self.subscriptions.values():
            for item_id, (handle, node) in subscription.items.items():
                subscription.items[item_id] = handle, None if node == name else node

    def count(self, service: str) -> int:
        return sum(type(request).__name__ == f"{service}Request" for request in self.requests)


class LastingSession(Session):
    server: LastingServer

    def __init__(self, server: LastingServer) -> None:
        super().__init__(server)
        self.waiting: deque[asyncio.Future[Any]] = deque()
        self.is_cut = False

    async def send(self, request: Any, *, timeout_s: float | None = None) -> Any:
        if self.is_cut:
            raise ConnectionResetError("cut")
        if self.server.is_silent and timeout_s is None:
            await asyncio.sleep(self.timeout_s)
            raise TimeoutError
        return await super().send(request, timeout_s=timeout_s)

    def respond(self, response: Any) -> None:
        future = self.waiting.popleft()
        if not future.done() and not self.server.is_silent:
            (future.set_exception if isinstance(response, Exception) else future.set_result)(response)

    async def publish(self) -> None:
        while True:
            await asyncio.sleep(0.05)
            for number, subscription in self.server.subscriptions.items():
                if self.waiting and subscription.is_due() and number not in self.server.mute:
                    message = subscription.message()
                    self.respond(
                        structures.PublishResponse(
                            subscription_id=number,
                            notification_message=message,
                            available_sequence_numbers=[*subscription.sent],
                        )
                    )

    def read_one(self, node: Any) -> DataValue:
        if (node.NamespaceIndex, node.Identifier) == (0, 2257):
            return DataValue(Variant(BuiltInType.DATE_TIME, self.server.started_ns))
        return super().read_one(node)

    async def PublishRequest(self, parameters: Any) -> Any:
        if self.server.publish_faults:
            raise ua.UaStatusCodeError(self.server.publish_faults.pop())
        for acknowledged in parameters.SubscriptionAcknowledgements:
            if subscription := self.server.subscriptions.get(acknowledged.SubscriptionId):
                subscription.sent.pop(acknowledged.SequenceNumber, None)
        future = asyncio.get_running_loop().create_future()
        self.waiting.append(future)
        if len(self.waiting) > self.server.publish_limit:
            self.respond(ua.UaStatusCodeError(StatusCode.BadTooManyPublishRequests))
        return await future

    def RepublishRequest(self, parameters: Any) -> Any:
        message = self.server.subscriptions[parameters.SubscriptionId].sent.get(
            parameters.RetransmitSequenceNumber
        )
        if message is None or not self.server.can_republish:
            raise ua.UaStatusCodeError(StatusCode.BadMessageNotAvailable)
        return structures.RepublishResponse(notification_message=message)

    def statuses(self, parameters: Any) -> list[int]:
        subscriptions = self.server.subscriptions
        return [
            0 if number in subscriptions else StatusCode.BadSubscriptionIdInvalid
            for number in parameters.SubscriptionIds
        ]

    def SetPublishingModeRequest(self, parameters: Any) -> Any:
        return structures.SetPublishingModeResponse(results=self.statuses(parameters))

    def TransferSubscriptionsRequest(self, parameters: Any) -> Any:
        if not self.server.can_transfer:
            raise ua.UaStatusCodeError(StatusCode.BadServiceUnsupported)
        results = [structures.TransferResult(status_code=status) for status in self.statuses(parameters)]
        return structures.TransferSubscriptionsResponse(results=results)

    def DeleteSubscriptionsRequest(self, parameters: Any) -> Any:
        results = self.statuses(parameters)
        for number in parameters.SubscriptionIds:
            self.server.subscriptions.pop(number, None)
        return structures.DeleteSubscriptionsResponse(results=results)

    def CreateSubscriptionRequest(self, parameters: Any) -> Any:
        number = next(self.server.ids)
        interval_ms = max(parameters.RequestedPublishingInterval, self.server.publishing_min_ms)
        self.server.subscriptions[number] = Subscription(interval_ms, parameters.RequestedMaxKeepAliveCount)
        return structures.CreateSubscriptionResponse(
            subscription_id=number,
            revised_publishing_interval=interval_ms,
            revised_max_keep_alive_count=parameters.RequestedMaxKeepAliveCount,
        )

    def CreateMonitoredItemsRequest(self, parameters: Any) -> Any:
        server, subscription = self.server, self.server.subscriptions[parameters.SubscriptionId]
        results = []
        for item in parameters.ItemsToCreate:
            name, requested = item.ItemToMonitor.NodeId.Identifier, item.RequestedParameters
            result = structures.MonitoredItemCreateResult(
                status_code=server.refused.get(name, 0),
                monitored_item_id=next(server.ids),
                revised_sampling_interval=max(requested.SamplingInterval, server.sampling_min_ms),
                revised_queue_size=min(requested.QueueSize, server.queue_max),
            )
            if not result.status_code:
                subscription.items[result.monitored_item_id] = requested.ClientHandle, name
                subscription.queue.append((requested.ClientHandle, server.value(NodeId(1, name))))
            results.append(result)
        return structures.CreateMonitoredItemsResponse(results=results)

    def DeleteMonitoredItemsRequest(self, parameters: Any) -> Any:
        for item_id in parameters.MonitoredItemIds:
            del self.server.subscriptions[parameters.SubscriptionId].items[item_id]
        return structures.DeleteMonitoredItemsResponse(results=[0] * len(parameters.MonitoredItemIds))

    def WriteRequest(self, parameters: Any) -> Any:
        if self.server.write_fault:
            raise ua.UaStatusCodeError(self.server.write_fault)
        return structures.WriteResponse(results=[self.server.write_status])

    def CallRequest(self, parameters: Any) -> Any:
        return structures.CallResponse(results=[structures.CallMethodResult(self.server.write_status)])
