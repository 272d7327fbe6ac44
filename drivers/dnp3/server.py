"""The outstation: masters connect, or are called, and each is told of every event and answered for itself."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, TypeAlias

from drivers.dnp3.database import COUNTER, StaticData
from drivers.dnp3.line import Line
from drivers.dnp3.notes import OutstationEvents
from drivers.dnp3.operating import UNDER_WAY_MAX
from drivers.dnp3.peer import Master
from drivers.dnp3.wire.channel import ChannelSettings
from drivers.dnp3.wire.describe import channel_words
from gateway.aio.endpoint import Endpoint, LinkState
from gateway.aio.link_report import server_report
from gateway.aio.listener import Connection, Listener
from gateway.aio.threads import Worker
from gateway.core.bounded import Bound, Level
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult
from gateway.core.driver import LinkReport
from gateway.core.frames import FrameLog
from gateway.core.ports import ServerEventLog
from gateway.pipeline.flow.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.point_in_time import Look

_log = logging.getLogger("gateway.dnp3")

LOOK_S: Final = 1.0  # how often it is seen whether the time is needed
COMMANDS: Final = Bound(
    noun="dnp3_outstation_controls",
    unit="points",
    what="controls by masters that are in progress",
    beyond="further ones are refused with status 11",
    lost="refused",
    labels=("server",),
)
MakeListener: TypeAlias = Callable[[Callable[[Connection], Line | str]], Listener]


class Dnp3Server:
    """One outstation link. `run` until cancelled; `bind` gives it the last values, `feeds` the events."""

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
    ) -> None:
        """Masters connect to `listener(accept)`, or are at the other end of `endpoint`.

        `data`: of each outstation on the link, mostly one. `notes`: of the same ones, where they have any.
        `is_stream`: a link layer that does not answer ends the connection, as over TCP.
        """
        self.name: Final = name
        self.data: Final = tuple(data)
        self.channel: Final = channel
        self.is_stream: Final = is_stream
        self.clock: Final = clock
        self.frames: Final = FrameLog(channel_words)  # of all connections
        self.points: Final = sum(map(len, data))
        self.exceptions: Final[Counter[str]] = Counter()  # requests that were refused, by reason
        self.masters: Final[dict[tuple[int, int], Master]] = {}  # by our address, and its own
        self.endpoint: Final = endpoint
        self.listener: Final = None if listener is None else listener(self._accept)
        self._notes: Final = tuple(notes)
        self._reading: Worker | None = None

    def admit(self, masters: Iterable[Master]) -> None:
        """Who may ask, before it runs."""
        self.masters.update({(one.local, one.remote): one for one in masters})

    # For the status

    @property
    def feeds(self) -> Mapping[str, DeliveryQueue]:
        """What each master is still to be told, class by class."""
        return {name: feed for master in self.masters.values() for name, feed in master.feeds().items()}

    @property
    def requests(self) -> int:
        """Of all masters."""
        return sum(one.session.counters.requests for one in self.masters.values())

    @property
    def address(self) -> str:
        """Where it listens, or whom it calls."""
        if self.listener is not None:
            return self.listener.address
        return "" if self.endpoint is None else self.endpoint.address

    @property
    def is_up(self) -> bool:
        """Whether masters can ask."""
        if self.listener is not None:
            return self.listener.bound is not None
        return self.endpoint is not None and self.endpoint.state is LinkState.UP

    @property
    def last_error(self) -> str:
        """Why it is not up."""
        end = self.listener or self.endpoint
        return "" if end is None else end.last_error

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - as every server has it
        """As `PointServer.report`."""
        return server_report(
            is_up=self.is_up,
            address=self.address,
            last_error=self.last_error,
            requests=self.requests,
            refusals={str(code): count for code, count in sorted(self.exceptions.items())},
            listener=None if self.listener is None else self.listener.load(),
        )

    def levels(self) -> tuple[Level, ...]:
        """What is bounded here."""
        end = self.listener or self.endpoint
        masters = self.masters.values()
        depth = sum(one.operator.under_way for one in masters)
        return (
            *(() if end is None else end.levels()),
            COMMANDS.at(depth, UNDER_WAY_MAX * len(masters), sum(one.operator.crowded for one in masters)),
            *(level for one in masters for level in one.levels()),
        )

    # Life

    def bind(self, look: Look) -> None:
        """Where the last values are, from now on."""
        for data in self.data:
            data.look = look

    def use_event_log(self, event_log: ServerEventLog) -> None:
        """As `LogsEvents.use_event_log`."""
        for notes, data in zip(self._notes, self.data, strict=False):
            notes.event_log = event_log
            for row, at_ns in notes.frozen_before(data.points(COUNTER, None)):
                data.keep_frozen([row], at_ns, is_news=False)

    def commanded(self, command: Command, result: CommandResult) -> None:
        """As `LogsEvents.commanded`."""
        for notes in self._notes:
            notes.commanded(command, result)

    async def run(self) -> None:
        """Serve until cancelled."""
        self._reading = Worker("dnp3-files")  # its thread begins with the first file
        for master in self.masters.values():
            master.begin()
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._look_at_clock())
                for freezer in {one.freezer for one in self.masters.values()}:
                    group.create_task(freezer.run())
                if self.listener is not None:
                    group.create_task(self.listener.serve())
                elif self.endpoint is not None:
                    line = Line(self, self.endpoint, who=self.endpoint.address, masters=self.masters.values())
                    group.create_task(self.endpoint.keep(line))
        finally:
            self._reading.close()

    async def read(self, work: Callable[[], Any]) -> Any:
        """Something of a file for a master, off the loop."""
        assert self._reading is not None  # masters come only while it runs
        return await self._reading.run(work)

    async def _look_at_clock(self) -> None:
        while True:
            for master in self.masters.values():
                master.look_at_clock()
            await asyncio.sleep(LOOK_S)

    # Who connects

    def _accept(self, connection: Connection) -> Line | str:
        """A connection of the only master that may come from there is his at once, unless he has another."""
        host, who = connection.peer.host, str(connection.peer)
        known = [master for master in self.masters.values() if master.holds(host)]
        if not known:
            return "found in `allow` of none of `masters`"
        if len({one.remote for one in known}) == 1 and all(one.line is None for one in known):
            return Line(self, connection, who=who, host=host, masters=known)
        return Line(self, connection, who=who, host=host, perhaps=known)
