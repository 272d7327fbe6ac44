"""Values that nobody measured, behind one of the gateway's own servers: an outstation without a device.

What is commanded stays. Events happen while a control centre is there; nothing is kept for one that is not.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, Protocol

from gateway.client.simulated_values import Motion
from gateway.core.batch import Batch
from gateway.core.clock import Clock
from gateway.core.command import CommandResult, Outcome
from gateway.core.point import Layout, Value, ValueType
from gateway.core.role import Role
from gateway.pipeline.flow.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.image import Image
from gateway.pipeline.flow.outbox import Outbox, Position, Replay
from gateway.pipeline.flow.point_in_time import Look
from gateway.pipeline.flow.report import Reporter, ReportPolicy
from gateway.pipeline.flow.stored_backlog import StoredRecord

_END: Final[Position] = (1 << 32, 0)  # behind every position: there is nothing to read


class Server(Protocol):
    """What is needed of a driver's server."""

    @property
    def name(self) -> str: ...

    @property
    def requests(self) -> int: ...

    @property
    def feeds(self) -> Mapping[str, DeliveryQueue]: ...

    @property
    def is_up(self) -> bool: ...

    @property
    def address(self) -> str: ...

    def bind(self, look: Look) -> None: ...

    async def run(self) -> None: ...


class MovingValues:
    """The values of some layouts, and how each moves. A `CommandService` for the server in front of them."""

    def __init__(self, layouts: Mapping[Layout, Sequence[Motion]], *, clock: Clock, every_ns: int) -> None:
        """`every_ns`: how often values move."""
        self.moves = 0
        self.on_move: Callable[[Batch], None] = lambda _batch: None  # is told all values of a layout
        self._types: Final = {point.name: point.type for layout in layouts for point in layout.points}
        self.names: Final = tuple(self._types)
        self._layouts: Final = dict(layouts)
        self._clock: Final = clock
        self._every_s: Final = every_ns / 1e9
        self._began_ns: Final = clock.monotonic_ns()
        self._image: Final = Image(layouts)
        self._held: Final[dict[str, Value]] = {}
        self._reporters: Final = {layout: Reporter(layout, policy=ReportPolicy()) for layout in layouts}
        self._outboxes: list[Outbox] = []
        self._group: asyncio.TaskGroup | None = None

    async def run(self, server: Server, ready: Callable[[], None]) -> None:
        """Until cancelled; `ready` is called once clients can come."""
        server.bind(self._image.snapshot)
        for feed in server.feeds.values():
            self._outboxes.append(_outbox(feed.wake))
            feed.connect([[self._outboxes[-1]]])
        self.move()
        async with asyncio.TaskGroup() as self._group:
            self._group.create_task(server.run())
            while not server.is_up:  # noqa: ASYNC110 - the listener tells nobody
                await asyncio.sleep(0.01)
            ready()
            while True:
                await asyncio.sleep(self._every_s)
                self.move()

    def move(self) -> None:
        """Every value to where it is now; what changed is an event."""
        self.moves += 1
        now_ns = self._clock.monotonic_ns()
        second = (now_ns - self._began_ns) / 1e9
        for number, (layout, motions) in enumerate(self._layouts.items()):
            values = tuple(
                [
                    self._held[point.name] if point.name in self._held else motion(second)
                    for point, motion in zip(layout.points, motions, strict=True)
                ]
            )
            batch = Batch(
                layout=layout, values=values, received_ns=self._clock.wall_ns(), monotonic_ns=now_ns
            )
            self.on_move(batch)
            self._image.update(batch)
            changed = self._reporters[layout].offer(batch, now_ns)
            if changed is not None:
                changed.epoch, changed.seq = 1, self.moves * len(self._layouts) + number
                for outbox in self._outboxes:
                    outbox.offer(changed, "")

    # By hand, and by a control centre

    def has(self, name: str) -> bool:
        """Whether there is such a `device/tag`."""
        return name in self._types

    def type_of(self, name: str) -> ValueType:
        """Of the values of a `device/tag`."""
        return self._types[name]

    def hold(self, name: str, value: Value) -> None:
        """Have `device/tag` show a value from now on."""
        self._held[name] = value
        self.move()

    def release(self, name: str) -> None:
        """Let it move again."""
        self._held.pop(name, None)
        self.move()

    def launch(self, _name: str, work: Any) -> None:
        """Something that the server began."""
        assert self._group is not None  # clients come only while it runs
        self._group.create_task(work)

    def offline_reason(self, device: str) -> str:  # noqa: ARG002 - as `CommandService`
        """As `CommandService`."""
        return ""

    async def command(
        self,
        device: str,
        tag: str,
        value: Value,
        *,
        issuer: str,  # noqa: ARG002 - anybody may
        selection: str = "",
        role: Role | None = None,  # noqa: ARG002 - as above
    ) -> CommandResult:
        """What is written stays."""
        self.hold(f"{device}/{tag}", value)
        return CommandResult(id=selection, outcome=Outcome.SENT, value=value)

    async def select(self, device: str, tag: str, value: Value, *, issuer: str) -> CommandResult:  # noqa: ARG002 - as above
        """Everything can be selected."""
        return CommandResult(id=f"{device}/{tag}", outcome=Outcome.ACCEPTED)

    async def cancel(self, selection: str) -> None:
        """Nothing is kept for it."""


class _Nowhere:
    """A cursor that keeps no place, a journal with nothing in it, and the thread that would read it."""

    position: Position = _END
    is_at_end = True

    def acknowledge(self, after: Position, upto: Position) -> None:
        """It has arrived."""

    def read(self, max_bytes: int) -> Sequence[StoredRecord]:  # noqa: ARG002 - there is nothing
        return ()

    def close(self) -> None:
        """Nothing is open."""

    def submit(
        self,
        work: Callable[[], Any],
        *,
        done: Callable[[Any], None],
        failed: Callable[[BaseException], None],  # noqa: ARG002 - it cannot
    ) -> None:
        asyncio.get_running_loop().call_soon(done, work())


def _outbox(wake: Callable[[], None]) -> Outbox:
    """Events in memory: what happens while nobody is there is not kept."""
    nowhere = _Nowhere()
    return Outbox(
        cursor=nowhere,
        open_reader=lambda _after: nowhere,
        committed=lambda: _END,
        on_commit=lambda callback: callback(),
        background=nowhere,
        holes=(),
        end=(0, 0),
        replay=Replay(),
        wake=wake,
        fail=_raise,
    )


def _raise(error: BaseException) -> None:
    raise error
