"""The controlled station.

Clients connect, send requests and commands, and receive every event once per group.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final, cast

from drivers.iec104.serving.centre import ANSWERS, ANSWERS_MAX, TOO_MANY_RESPONSES, Client, Group
from drivers.iec104.serving.event_encoder import EventEncoder, Objects, time_tag
from drivers.iec104.serving.file_server import Listing, Span, list_station_files, read_archive
from drivers.iec104.serving.operating import IN_PROGRESS_MAX, TOO_MANY_COMMANDS
from drivers.iec104.serving.requests import ServerState
from drivers.iec104.serving.responses import response_asdus
from drivers.iec104.serving.served import Chunk, Send, ServedStation
from drivers.iec104.wire.asdu import Codec
from drivers.iec104.wire.describe import describe_for_frame_log
from drivers.iec104.wire.files import FILE_SIZE_MAX
from drivers.iec104.wire.settings import Settings
from drivers.iec104.wire.terms import Cause
from gateway.aio.link_report import server_report
from gateway.aio.server.listener import Connection, Listener, Network
from gateway.aio.tasks.deadline_timer import DeadlineTimer
from gateway.aio.tasks.threads import Worker
from gateway.core import quality as q
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.driver import LinkReport
from gateway.core.frames import FrameLog
from gateway.core.ordered_set import OrderedSet
from gateway.core.point import Layout
from gateway.core.ports import CommandService
from gateway.core.server import CompiledServer, DeviceReader
from gateway.core.tasks import Launch
from gateway.disk.exchange import read_or_log, write_atomic
from gateway.kit.parse_error_log import ParseErrorLog
from gateway.kit.served_columns import served_columns
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.values.point_in_time import SnapshotGetter

if TYPE_CHECKING:
    from drivers.iec104.assemble_server import ServerParts

SELECTION_CHECK_NS: Final = 1_000_000_000  # interval between checks for expired selections

COMMANDS: Final = QueueLimit(
    noun="iec104_server_commands",
    unit="commands",
    what="client commands in progress",
    beyond="further commands are rejected",
    lost="refused",
    labels=("server",),
)
_log = logging.getLogger("gateway.iec104")


class Iec104Server:
    """The server of one link.

    `run` serves until cancelled; `bind` supplies the current values and `feeds` the events.
    """

    def __init__(
        self,
        *,
        name: str,
        state: ServerState,
        groups: Mapping[str, tuple[Network, ...]],
        objects_of: Callable[[Layout], Objects],
        settings: Settings,
        codec: Codec,
        command_service: CommandService,
        launch: Launch,
        clock: Clock,
        select_ns: int,
        cyclic_ns: int,
        background_ns: int,
        listener: Callable[[Callable[[Connection], Client | str]], Listener],
    ) -> None:
        """`groups` maps each group to the networks of its clients.

        A group without networks accepts any client.
        """
        self.name: Final = name
        self.state: Final = state
        self.settings: Final = settings
        self.codec: Final = codec
        self.command_service: Final = command_service
        self.launch: Final = launch
        self.clock: Final = clock
        self.frames: Final = FrameLog(describe_for_frame_log)  # shared by all connections
        self.not_understood: Final = ParseErrorLog(_log, clock=clock, link=name)
        self.select_ns: Final = select_ns
        self._periods: Final = {Cause.PERIODIC: cyclic_ns, Cause.BACKGROUND_SCAN: background_ns}
        self._due: dict[Cause, int] = {}
        self._timer: DeadlineTimer | None = None
        self._file_worker: Worker | None = None
        self._objects_of = objects_of
        self.groups: Final = [
            Group(
                name,
                networks,
                EventEncoder(
                    objects_of=self._current_objects, codec=codec, zone=state.zone, returns=state.returns
                ),
            )
            for name, networks in groups.items()
        ]
        self.feeds: Final[Mapping[str, DeliveryQueue]] = {group.name: group.feed for group in self.groups}
        self.clients: Final[OrderedSet[Client]] = OrderedSet()
        self.requests = 0
        self.listener: Final = listener(self._accept)

    # Status

    @property
    def points(self) -> int:
        """The number of served points."""
        return sum(station.point_count for station in self.state.stations.values())

    @property
    def exceptions(self) -> Counter[str]:
        """The number of rejected requests, by reason."""
        return self.state.refused

    @property
    def address(self) -> str:
        """The address on which the server listens."""
        return self.listener.address

    @property
    def is_up(self) -> bool:
        """Whether clients can connect."""
        return self.listener.bound is not None

    @property
    def last_error(self) -> str:
        """The reason why the server is not listening."""
        return self.listener.last_error

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - common server signature
        """Return the status of the server; see `PointServer.report`."""
        return server_report(
            is_up=self.is_up,
            address=self.address,
            last_error=self.last_error,
            requests=self.requests,
            refusals={str(code): count for code, count in sorted(self.exceptions.items())},
            listener=self.listener.load(),
        )

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depth and limit of each bounded queue of the server."""
        clients, most = self.clients, self.listener.limits.connections_max
        rejected = self.state.refused
        return (
            *self.listener.levels(),
            COMMANDS.at(
                sum(client.operator.in_progress for client in clients),
                IN_PROGRESS_MAX * most,
                rejected[TOO_MANY_COMMANDS],
            ),
            ANSWERS.at(
                sum(client.pending_responses for client in clients),
                ANSWERS_MAX * most,
                rejected[TOO_MANY_RESPONSES],
            ),
        )

    # Lifecycle

    def adapt(self, parts: CompiledServer) -> None:
        """Replace the served points, while the clients stay connected. Implements `AdaptingServer`."""
        compiled = cast("ServerParts", parts)
        served, self.state.stale_ns = compiled.served, compiled.stale_ns
        self.state.stations = {
            address: ServedStation(
                address, [obj for obj in served if obj.common_address == address], self.codec
            )
            for address in sorted({obj.common_address for obj in served})
        }
        self._objects_of = served_columns(
            (obj.point.name, obj) for obj in served if obj.send in {Send.SPONTANEOUS, Send.BACKGROUND}
        )
        self._schedule_periodic()

    def _current_objects(self, layout: Layout) -> Objects:
        return self._objects_of(layout)

    def _schedule_periodic(self) -> None:
        now_ns = self.clock.monotonic_ns()
        self._due = {
            cause: self._due.get(cause, now_ns + period_ns)
            for cause, period_ns in self._periods.items()
            if any(_periodic(station, cause) for station in self.state.stations.values())
        }

    def bind(self, look: SnapshotGetter) -> None:
        """Set the function that returns the current values."""
        self.state.look = self.state.returns.look = look

    def read_devices_with(self, devices: DeviceReader) -> None:
        """Set the reader of devices whose values are overdue. Implements `ReadsDevices`."""
        self.state.devices = devices

    async def run(self) -> None:
        """Serve until cancelled."""
        now_ns = self.clock.monotonic_ns()
        self._schedule_periodic()
        self._timer = DeadlineTimer(loop=asyncio.get_running_loop(), clock=self.clock, fire=self._on_timer)
        self._timer.set(self._next_check_ns(now_ns))
        self._file_worker = Worker("iec104-files")  # the thread starts when the first file is accessed
        try:
            await self.listener.serve()
        finally:
            self._timer.cancel()
            self._file_worker.close()

    async def read(self, path: Path, span: Span | None = None) -> bytes | None:
        """Read a file for a client, or the part of an archive within `span`, in a worker thread."""
        assert self._file_worker is not None  # clients connect only while the server is running
        if span is None:
            return await self._file_worker.run(lambda: read_or_log(path, FILE_SIZE_MAX))
        begin_ns, end_ns = (self.state.zone.read(tag)[0] for tag in span)
        if begin_ns is None or end_ns is None:
            return None
        return await self._file_worker.run(lambda: read_archive(path, begin_ns, end_ns))

    async def list_files(self, common_address: int) -> Listing:
        """List the files of a station in a worker thread."""
        assert self._file_worker is not None  # clients connect only while the server is running
        entries = await self._file_worker.run(lambda: list_station_files(self.state.files, common_address))
        zone = self.state.zone
        return [(name, size, time_tag(zone, changed_ns, q.GOOD)) for name, size, changed_ns in entries]

    async def store_file(self, name: str, data: bytes) -> bool:
        """Store a file uploaded by a client, in a worker thread. Return False on failure."""
        folder, folder_max = self.state.inbox, self.state.inbox_max
        assert folder is not None  # uploads are rejected if there is no inbox
        assert self._file_worker is not None  # clients connect only while the server is running
        return await self._file_worker.run(lambda: write_atomic(folder, name, data, folder_max))

    def _next_check_ns(self, now_ns: int) -> int:
        return min([now_ns + SELECTION_CHECK_NS, *self._due.values()])

    def _on_timer(self, now_ns: int) -> None:
        """Cancel expired selections and start the periodic transmissions that are due."""
        if self._timer is None:
            return
        due = [cause for cause, due_ns in self._due.items() if due_ns <= now_ns]
        self._due |= {cause: now_ns + self._periods[cause] for cause in due}
        # rearm first, so that an error below does not stop the timer
        self._timer.set(self._next_check_ns(now_ns))
        for client in list(self.clients):
            client.operator.expire()
        for cause in due:
            self._repeat(cause)

    def _repeat(self, cause: Cause) -> None:
        for group in self.groups:
            if group.started is not None:
                for station in self.state.stations.values():
                    self._send_periodic(group.started, station, cause)

    def _send_periodic(self, client: Client, station: ServedStation, cause: Cause) -> None:
        """Send the current values of the periodic points, unless the previous transmission is still in
        progress.
        """
        chunks, name = _periodic(station, cause), (station.common_address, int(cause))
        if not chunks or client.has(name):
            return
        moment = self.state.snapshot(station.layouts, self.clock.monotonic_ns())
        client.queue_response(
            response_asdus(chunks, moment, common_address=station.common_address, cause=cause), name
        )

    def _accept(self, connection: Connection) -> Client | str:
        host = connection.peer.host
        group = next((group for group in self.groups if group.holds(host)), None)
        if group is None:
            return "address is not in any group of `clients`"
        client = Client(self, group, connection)
        self.clients.add(client)
        return client


def _periodic(station: ServedStation, cause: Cause) -> tuple[Chunk, ...]:
    return station.cyclic if cause is Cause.PERIODIC else station.background
