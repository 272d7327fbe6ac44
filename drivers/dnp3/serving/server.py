"""The DNP3 outstation server. Each master has its own session and receives every event."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, TypeAlias

from drivers.dnp3.serving.database import COUNTER, StaticData
from drivers.dnp3.serving.line import Line
from drivers.dnp3.serving.operating import IN_PROGRESS_MAX
from drivers.dnp3.serving.outstation_events import OutstationEvents
from drivers.dnp3.serving.peer import Master
from drivers.dnp3.wire.channel import ChannelSettings
from drivers.dnp3.wire.describe import describe_log_entry
from gateway.aio.endpoint import Endpoint, LinkState
from gateway.aio.link_report import server_report
from gateway.aio.server.listener import Connection, Listener
from gateway.aio.tasks.threads import Worker
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult
from gateway.core.driver import LinkReport
from gateway.core.frames import FrameLog
from gateway.core.ports import ServerEventLog
from gateway.core.server import CompiledServer, DeviceReader
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.values.point_in_time import SnapshotGetter

CLOCK_CHECK_S: Final = 1.0  # interval for checking whether the time is needed
COMMANDS: Final = QueueLimit(
    noun="dnp3_outstation_controls",
    unit="points",
    what="controls from masters in progress",
    beyond="further controls are rejected with status 11",
    lost="refused",
    labels=("server",),
)
MakeListener: TypeAlias = Callable[[Callable[[Connection], Line | str]], Listener]


class Dnp3Server:
    """One outstation link.

    `run` serves until cancelled, `bind` supplies current values, and `feeds` supply events.
    """

    def __init__(
        self,
        *,
        name: str,
        data: Sequence[StaticData],
        channel: ChannelSettings,
        is_stream: bool,
        clock: Clock,
        listener: MakeListener | None = None,
        endpoint: Endpoint | None = None,
        notes: Sequence[OutstationEvents] = (),
        adapt: Callable[[CompiledServer], None] = lambda _parts: None,
    ) -> None:
        """Masters either connect to `listener(accept)` or are reached through `endpoint`.

        `data` and `notes` have one item per outstation on the link. With `is_stream`, as over TCP, an
        unresponsive link layer closes the connection.
        """
        self.name: Final = name
        self.data: Final = tuple(data)
        self.channel: Final = channel
        self.is_stream: Final = is_stream
        self.clock: Final = clock
        self.frames: Final = FrameLog(describe_log_entry)  # shared by all connections
        self._adapt: Final = adapt
        self.exceptions: Final[Counter[str]] = Counter()  # rejected requests, by reason
        self.masters: Final[dict[tuple[int, int], Master]] = {}  # by (outstation address, master address)
        self.endpoint: Final = endpoint
        self.listener: Final = None if listener is None else listener(self._accept)
        self._notes: Final = tuple(notes)
        self._reading: Worker | None = None

    def admit(self, masters: Iterable[Master]) -> None:
        """Register the masters that may connect. Call this before `run`."""
        self.masters.update({(master.local, master.remote): master for master in masters})

    # Status

    @property
    def points(self) -> int:
        """The number of served points."""
        return sum(map(len, self.data))

    @property
    def feeds(self) -> Mapping[str, DeliveryQueue]:
        """The delivery queue for each master and event class."""
        return {name: feed for master in self.masters.values() for name, feed in master.feeds().items()}

    @property
    def requests(self) -> int:
        """The number of requests from all masters."""
        return sum(master.session.counters.requests for master in self.masters.values())

    @property
    def address(self) -> str:
        """The address that the server listens on or connects to."""
        if self.listener is not None:
            return self.listener.address
        return "" if self.endpoint is None else self.endpoint.address

    @property
    def is_up(self) -> bool:
        """Whether the server is listening or connected."""
        if self.listener is not None:
            return self.listener.bound is not None
        return self.endpoint is not None and self.endpoint.state is LinkState.UP

    @property
    def last_error(self) -> str:
        """The reason why the server is down."""
        end = self.listener or self.endpoint
        return "" if end is None else end.last_error

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - common server signature
        """Return the server's status. See `PointServer.report`."""
        return server_report(
            is_up=self.is_up,
            address=self.address,
            last_error=self.last_error,
            requests=self.requests,
            refusals={str(code): count for code, count in sorted(self.exceptions.items())},
            listener=None if self.listener is None else self.listener.load(),
        )

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depths of the server's bounded queues."""
        end = self.listener or self.endpoint
        masters = self.masters.values()
        depth = sum(master.operator.in_progress for master in masters)
        return (
            *(() if end is None else end.levels()),
            COMMANDS.at(
                depth, IN_PROGRESS_MAX * len(masters), sum(master.operator.crowded for master in masters)
            ),
            *(level for master in masters for level in master.levels()),
        )

    # Lifecycle

    def adapt(self, parts: CompiledServer) -> None:
        """Replace the served points, while the masters stay connected. Implements `AdaptingServer`."""
        self._adapt(parts)

    def bind(self, look: SnapshotGetter) -> None:
        """Set the source of current values."""
        for data in self.data:
            data.look = look

    def read_devices_with(self, devices: DeviceReader) -> None:
        """Set the reader of devices whose counters are old at a freeze. Implements `ReadsDevices`."""
        for data in self.data:
            data.devices = devices

    def use_event_log(self, event_log: ServerEventLog) -> None:
        """Set the log for generated events, and restore the counters frozen before a restart."""
        for notes, data in zip(self._notes, self.data, strict=False):
            notes.event_log = event_log
            for row, at_ns in notes.frozen_before(data.points(COUNTER, None)):
                data.keep_frozen([row], at_ns, is_news=False)

    def on_command_result(self, command: Command, result: CommandResult) -> None:
        """Record command events for a command from any source. See `LogsEvents.on_command_result`."""
        for notes in self._notes:
            notes.on_command_result(command, result)

    async def run(self) -> None:
        """Serve until cancelled."""
        self._reading = Worker("dnp3-files")  # its thread starts with the first file request
        for master in self.masters.values():
            master.start()
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._check_clock())
                for freezer in dict.fromkeys(master.freezer for master in self.masters.values()):
                    group.create_task(freezer.run())
                if self.listener is not None:
                    group.create_task(self.listener.serve())
                elif self.endpoint is not None:
                    line = Line(
                        self, self.endpoint, name=self.endpoint.address, masters=self.masters.values()
                    )
                    group.create_task(self.endpoint.keep_connected(line))
        finally:
            self._reading.close()

    async def read(self, work: Callable[[], Any]) -> Any:
        """Run a blocking file operation in the worker thread."""
        assert self._reading is not None  # masters connect only while it runs
        return await self._reading.run(work)

    async def _check_clock(self) -> None:
        while True:
            for master in self.masters.values():
                master.check_clock()
            await asyncio.sleep(CLOCK_CHECK_S)

    # Incoming connections

    def _accept(self, connection: Connection) -> Line | str:
        """Return the `Line` for a new connection, or the reason to reject it.

        If only one master may connect from this host and it is not connected yet, it is attached immediately.
        At a new address it must first send a frame, so that a port scan does not count as the master.
        """
        host, peer_name = connection.peer.host, str(connection.peer)
        candidates = [master for master in self.masters.values() if master.allows_host(host)]
        if not candidates:
            return "not in the `allow` list of any master"
        if len({master.remote for master in candidates}) == 1 and all(
            master.line is None and master.last_host in {"", host} for master in candidates
        ):
            return Line(self, connection, name=peer_name, host=host, masters=candidates)
        return Line(self, connection, name=peer_name, host=host, perhaps=candidates)
