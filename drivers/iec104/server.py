"""The controlled station: clients connect, are told of every event once for each group, ask and command."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from drivers.iec104.answering import answers
from drivers.iec104.centre import ANSWERS, ANSWERS_MAX, CROWDED_ANSWERS, Client, Group
from drivers.iec104.event_encoder import EventEncoder, Objects, time_tag
from drivers.iec104.file_server import Listed, Span, archived, listed
from drivers.iec104.operating import CROWDED, UNDER_WAY_MAX
from drivers.iec104.requests import ServerState
from drivers.iec104.served import Chunk, ServedStation
from drivers.iec104.wire.asdu import Codec
from drivers.iec104.wire.describe import frame_words
from drivers.iec104.wire.files import FILE_SIZE_MAX
from drivers.iec104.wire.settings import Settings
from drivers.iec104.wire.terms import Cause
from gateway.aio.deadline_timer import DeadlineTimer
from gateway.aio.link_report import server_report
from gateway.aio.listener import Connection, Listener, Network
from gateway.aio.threads import Worker
from gateway.client.not_understood import NotUnderstood
from gateway.core import quality as q
from gateway.core.bounded import Bound, Level
from gateway.core.clock import Clock
from gateway.core.driver import LinkReport
from gateway.core.frames import FrameLog
from gateway.core.point import Layout
from gateway.core.ports import CommandService
from gateway.core.tasks import Launch
from gateway.disk.exchange import read_or_log, write_whole
from gateway.pipeline.flow.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.point_in_time import Look

LOOK_NS: Final = 1_000_000_000  # how often selections are looked at

COMMANDS: Final = Bound(
    noun="iec104_server_commands",
    unit="commands",
    what="commands by clients that are in progress",
    beyond="further ones are refused",
    lost="refused",
    labels=("server",),
)
_log = logging.getLogger("gateway.iec104")


class Iec104Server:
    """One server link. `run` until cancelled; `bind` gives it the last values, `feeds` the events."""

    def __init__(
        self,
        *,
        name: str,
        plant: ServerState,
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
        """`groups`: where the clients of each come from; an empty one takes anybody."""
        self.name: Final = name
        self.plant: Final = plant
        self.settings: Final = settings
        self.codec: Final = codec
        self.command_service: Final = command_service
        self.launch: Final = launch
        self.clock: Final = clock
        self.frames: Final = FrameLog(frame_words)  # of all connections
        self.not_understood: Final = NotUnderstood(_log, clock=clock, link=name)
        self.select_ns: Final = select_ns
        self._periods: Final = {Cause.PERIODIC: cyclic_ns, Cause.BACKGROUND_SCAN: background_ns}
        self._due: dict[Cause, int] = {}
        self._alarm: DeadlineTimer | None = None
        self._reading: Worker | None = None
        self.groups: Final = [
            Group(
                name,
                networks,
                EventEncoder(objects_of=objects_of, codec=codec, zone=plant.zone, returns=plant.returns),
            )
            for name, networks in groups.items()
        ]
        self.feeds: Final[Mapping[str, DeliveryQueue]] = {group.name: group.feed for group in self.groups}
        self.clients: Final[set[Client]] = set()
        self.points: Final = sum(len(station.objects) for station in plant.stations.values())
        self.requests = 0
        self.listener: Final = listener(self._accept)

    # For the status

    @property
    def exceptions(self) -> Counter[str]:
        """Requests that were refused, by reason."""
        return self.plant.refused

    @property
    def address(self) -> str:
        """Where it listens."""
        return self.listener.address

    @property
    def is_up(self) -> bool:
        """Whether clients can connect."""
        return self.listener.bound is not None

    @property
    def last_error(self) -> str:
        """Why it is not up."""
        return self.listener.last_error

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - as every server has it
        """As `PointServer.report`."""
        return server_report(
            is_up=self.is_up,
            address=self.address,
            last_error=self.last_error,
            requests=self.requests,
            refusals={str(code): count for code, count in sorted(self.exceptions.items())},
            listener=self.listener.load(),
        )

    def levels(self) -> tuple[Level, ...]:
        """What is bounded here."""
        clients, most = self.clients, self.listener.limits.connections_max
        refused = self.plant.refused
        return (
            *self.listener.levels(),
            COMMANDS.at(
                sum(one.operator.under_way for one in clients), UNDER_WAY_MAX * most, refused[CROWDED]
            ),
            ANSWERS.at(sum(one.answers for one in clients), ANSWERS_MAX * most, refused[CROWDED_ANSWERS]),
        )

    # Life

    def bind(self, look: Look) -> None:
        """Where the last values are, from now on."""
        self.plant.look = look

    async def run(self) -> None:
        """Serve until cancelled."""
        now_ns = self.clock.monotonic_ns()
        self._due = {
            cause: now_ns + period_ns
            for cause, period_ns in self._periods.items()
            if any(_periodic(station, cause) for station in self.plant.stations.values())
        }
        self._alarm = DeadlineTimer(loop=asyncio.get_running_loop(), clock=self.clock, fire=self._on_alarm)
        self._alarm.set(self._next_look_ns(now_ns))
        self._reading = Worker("iec104-files")  # its thread begins with the first file
        try:
            await self.listener.serve()
        finally:
            self._alarm.cancel()
            self._reading.close()

    async def read(self, path: Path, span: Span | None = None) -> bytes | None:
        """A file for a client, or what an archive has of a time, off the loop."""
        assert self._reading is not None  # clients come only while it runs
        if span is None:
            return await self._reading.run(lambda: read_or_log(path, FILE_SIZE_MAX))
        begin_ns, end_ns = (self.plant.zone.read(one)[0] for one in span)
        if begin_ns is None or end_ns is None:
            return None
        return await self._reading.run(lambda: archived(path, begin_ns, end_ns))

    async def look_for_files(self, common_address: int) -> Listed:
        """Those of a station, off the loop."""
        assert self._reading is not None  # as above
        found = await self._reading.run(lambda: listed(self.plant.files, common_address))
        zone = self.plant.zone
        return [(name, size, time_tag(zone, changed_ns, q.GOOD)) for name, size, changed_ns in found]

    async def keep(self, name: str, data: bytes) -> bool:
        """A file of a client, off the loop."""
        folder, folder_max = self.plant.inbox, self.plant.inbox_max
        assert folder is not None  # else none is taken
        assert self._reading is not None  # as above
        return await self._reading.run(lambda: write_whole(folder, name, data, folder_max))

    def _next_look_ns(self, now_ns: int) -> int:
        return min([now_ns + LOOK_NS, *self._due.values()])

    def _on_alarm(self, now_ns: int) -> None:
        """Selections that ran out, and what is sent in a period."""
        if self._alarm is None:
            return
        due = [cause for cause, due_ns in self._due.items() if due_ns <= now_ns]
        self._due |= {cause: now_ns + self._periods[cause] for cause in due}
        self._alarm.set(self._next_look_ns(now_ns))  # first, so that a fault below does not end it
        for client in list(self.clients):
            client.operator.expire()
        for cause in due:
            self._repeat(cause)

    def _repeat(self, cause: Cause) -> None:
        for group in self.groups:
            if group.started is not None:
                for station in self.plant.stations.values():
                    self._send_again(group.started, station, cause)

    def _send_again(self, client: Client, station: ServedStation, cause: Cause) -> None:
        """As it is now; left out while the last time is not over yet."""
        chunks, name = _periodic(station, cause), (station.common_address, int(cause))
        if not chunks or client.has(name):
            return
        moment = self.plant.moment(station.layouts, self.clock.monotonic_ns())
        client.begin(answers(chunks, moment, common_address=station.common_address, cause=cause), name)
        client.wake()

    def _accept(self, connection: Connection) -> Client | str:
        host = connection.peer.host
        group = next((group for group in self.groups if group.holds(host)), None)
        if group is None:
            return "found in none of `clients`"
        client = Client(self, group, connection)
        self.clients.add(client)
        return client


def _periodic(station: ServedStation, cause: Cause) -> tuple[Chunk, ...]:
    return station.cyclic if cause is Cause.PERIODIC else station.background
