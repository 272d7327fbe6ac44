"""A scripted server for the gateway's client.

It runs in virtual time, needs no channel, and tests control its responses.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest

from drivers.opcua import structures
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, DataValue, NodeId, Variant
from gateway.core.errors import LinkError
from tests.aio.memory import LoopClock
from tests.drivers.opcua.reading_client import ReadingClient
from tests.support.virtual_time import run

pytest.importorskip("asyncua", reason="the client runs on it")

from asyncua import ua

from drivers.opcua.client import driver as driver_module
from drivers.opcua.client.connection.session import ServerSession, decode_response

NAMES = ["http://opcfoundation.org/UA/", "urn:acme"]
Script = Callable[[ReadingClient, "Server"], Awaitable[None]]


def number(value: float, status: int = 0) -> DataValue:
    """Return a Double as a DataValue."""
    return DataValue(Variant(BuiltInType.DOUBLE, value), status, None, None)


class Server:
    """The state shared by all sessions. Tests modify it to change the responses."""

    def __init__(self) -> None:
        self.is_there = True
        self.unknown: set[str] = set()
        self.values: dict[str, DataValue] = {}
        self.items_max = 1 << 30  # total limit on monitored items
        self.request_max = 1 << 30  # operations per request; this limit is not advertised
        self.limits: dict[int, int] = {}  # advertised limits, by numeric node id
        self.mute: set[int] = set()  # subscriptions that no longer publish
        self.names = NAMES
        self.has_deadbands = True
        self.page: list[DataValue] = []  # an endlessly repeated history page, for every node
        self.history: list[DataValue] = []  # the history of every node; each page takes a second
        self.dice: Random | None = None  # if set, corrupts responses at random
        self.opened = self.tries = self.open_now = self.at_once = 0
        self.requests: list[Any] = []
        self.session: Session | None = None

    @asynccontextmanager
    async def open(self, model: Any, trust: Any, left: Any) -> AsyncIterator[ServerSession]:
        self.tries += 1
        if not self.is_there:
            raise LinkError("refused")
        self.opened += 1
        self.open_now += 1
        self.at_once = max(self.at_once, self.open_now)
        self.session = self.make_session()
        try:
            yield self.session
        finally:
            self.session = None
            self.open_now -= 1

    def make_session(self) -> Session:
        return Session(self)

    def value(self, node: NodeId) -> DataValue:
        return self.values.get(str(node.identifier), number(1.0))


class Session(ServerSession):
    """A session that responds like a server, without a channel."""

    TIMEOUT_MS = 60_000

    def __init__(self, server: Server) -> None:
        super().__init__(SimpleNamespace(session_timeout=self.TIMEOUT_MS), "opc.tcp://server", 1.0)
        self.server = server
        self.items: dict[int, list[tuple[int, NodeId]]] = {}
        self.reports: asyncio.Queue[Any] = asyncio.Queue()
        self.intervals: dict[int, float] = {}

    async def renew(self) -> None:
        await asyncio.get_running_loop().create_future()

    async def send(self, request: Any, *, timeout_s: float | None = None) -> Any:
        name = type(request).__name__
        await asyncio.sleep(1 if name == "HistoryReadRequest" and self.server.history else 0.001)
        self.server.requests.append(request)
        response = getattr(self, name)(getattr(request, "Parameters", None))
        response = await response if name == "PublishRequest" else response
        dice = self.server.dice
        if dice is None or dice.random() > 0.2:
            return response
        octets = bytearray(structures.encode(response))
        for _ in range(dice.randrange(1, 4)):
            octets[dice.randrange(4, len(octets))] = dice.randrange(256)
        return decode_response(request, bytes(octets[: dice.choice([None, None, len(octets) - 1])]))

    def ReadRequest(self, parameters: Any) -> Any:
        if len(parameters.NodesToRead) > self.server.request_max:
            raise ua.UaStatusCodeError(StatusCode.BadTooManyOperations)
        return structures.ReadResponse(
            results=[self.read_one(item.NodeId) for item in parameters.NodesToRead]
        )

    def read_one(self, node: Any) -> DataValue:
        if node.NamespaceIndex == 0:
            is_names = node.Identifier == 2255
            if node.Identifier in self.server.limits:
                return DataValue(Variant(BuiltInType.UINT32, self.server.limits[node.Identifier]))
            return DataValue(
                Variant(BuiltInType.STRING, self.server.names) if is_names else None, 0, None, None
            )
        return self.server.value(NodeId(node.NamespaceIndex, node.Identifier))

    def CallRequest(self, parameters: Any) -> Any:
        result = structures.CallMethodResult(status_code=StatusCode.BadMethodInvalid)
        return structures.CallResponse(results=[result] * len(parameters.MethodsToCall))

    def WriteRequest(self, parameters: Any) -> Any:
        return structures.WriteResponse(results=[StatusCode.Good] * len(parameters.NodesToWrite))

    def BrowseRequest(self, parameters: Any) -> Any:
        result = structures.BrowseResult(status_code=StatusCode.BadNodeIdUnknown)
        return structures.BrowseResponse(results=[result] * len(parameters.NodesToBrowse))

    def CreateSubscriptionRequest(self, parameters: Any) -> Any:
        number = len(self.items) + 1
        self.items[number] = []
        self.intervals[number] = parameters.RequestedPublishingInterval
        asyncio.get_running_loop().call_later(0.01, self.keep_alive, number)
        return structures.CreateSubscriptionResponse(
            subscription_id=number,
            revised_publishing_interval=parameters.RequestedPublishingInterval,
            revised_max_keep_alive_count=parameters.RequestedMaxKeepAliveCount,
        )

    def keep_alive(self, subscription: int) -> None:
        if self.server.session is self:
            if subscription not in self.server.mute:
                self.reports.put_nowait(structures.PublishResponse(subscription_id=subscription))
            asyncio.get_running_loop().call_later(0.1, self.keep_alive, subscription)

    def CreateMonitoredItemsRequest(self, parameters: Any) -> Any:
        server, monitored = self.server, self.items.get(parameters.SubscriptionId)
        if monitored is None:
            raise ua.UaStatusCodeError(StatusCode.BadSubscriptionIdInvalid)
        if len(parameters.ItemsToCreate) > server.request_max:
            raise ua.UaStatusCodeError(StatusCode.BadTooManyOperations)
        results, new = [], []
        for item in parameters.ItemsToCreate:
            node = item.ItemToMonitor.NodeId
            status = StatusCode.Good
            if node.Identifier in server.unknown or server.names[node.NamespaceIndex] != "urn:acme":
                status = StatusCode.BadNodeIdUnknown
            elif sum(map(len, self.items.values())) >= server.items_max:
                status = StatusCode.BadTooManyMonitoredItems
            elif item.RequestedParameters.Filter and not server.has_deadbands:
                status = StatusCode.BadMonitoredItemFilterUnsupported
            else:
                new.append((item.RequestedParameters.ClientHandle, NodeId(1, node.Identifier)))
                monitored.append(new[-1])
            results.append(structures.MonitoredItemCreateResult(status_code=status))
        self.report(parameters.SubscriptionId, [(handle, server.value(node)) for handle, node in new])
        return structures.CreateMonitoredItemsResponse(results=results)

    def report(self, subscription: int, values: list[tuple[int, DataValue]]) -> None:
        items = [
            structures.MonitoredItemNotification(client_handle=handle, value=value)
            for handle, value in values
        ]
        message = structures.NotificationMessage(
            sequence_number=1,
            notification_data=[structures.DataChangeNotification(monitored_items=items)],
        )
        self.reports.put_nowait(
            structures.PublishResponse(subscription_id=subscription, notification_message=message)
        )

    async def PublishRequest(self, parameters: Any) -> Any:
        return await self.reports.get()

    def HistoryReadRequest(self, parameters: Any) -> Any:
        if self.server.history:
            return structures.HistoryReadResponse(
                results=[
                    self.past_page(parameters.HistoryReadDetails, item) for item in parameters.NodesToRead
                ]
            )
        if not self.server.page:
            raise ua.UaStatusCodeError(StatusCode.BadServiceUnsupported)
        page = structures.HistoryData(data_values=self.server.page)
        result = structures.HistoryReadResult(continuation_point=b"more", history_data=page)
        return structures.HistoryReadResponse(results=[result] * len(parameters.NodesToRead))

    def past_page(self, details: Any, node: Any) -> Any:
        begin_ns = int(details.StartTime.timestamp() * 1e9)
        values = [value for value in self.server.history if (value.source_time_ns or 0) >= begin_ns]
        first = int(node.ContinuationPoint or 0)
        end = first + details.NumValuesPerNode
        return structures.HistoryReadResult(
            continuation_point=b"%d" % end if end < len(values) else None,
            history_data=structures.HistoryData(data_values=values[first:end]),
        )


def play(
    monkeypatch: pytest.MonkeyPatch,
    folder: Path,
    tags: str,
    script: Script,
    server: Server | None = None,
    **changes: Any,
) -> None:
    """Run `script` with a client for `tags` against a server. `changes` overrides server attributes."""
    server = server or Server()
    vars(server).update(changes)
    monkeypatch.setattr(driver_module, "open_session", server.open)

    async def main() -> None:
        client = ReadingClient(folder, "10.0.0.30", tags, clock=LoopClock())
        task = asyncio.create_task(client.driver.run())
        played = asyncio.create_task(script(client, server))
        await asyncio.wait([task, played], timeout=3600, return_when=asyncio.FIRST_COMPLETED)
        if task.done():
            task.result()  # shows the traceback
            raise AssertionError("the driver has stopped")
        assert played.done(), f"{client.shown.points} {client.driver.report(0)}"
        task.cancel()
        await asyncio.wait([task])
        await played

    run(main())


def tags(*names: str, **more: str) -> str:
    return ", ".join(f'{name}: {{at: "nsu=urn:acme;s={name}"{more.get(name, "")}}}' for name in names)
