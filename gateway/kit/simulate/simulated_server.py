"""Simulates an outstation by feeding generated values to one of the gateway's own servers.

Commanded values persist. Events are delivered only while a control centre is connected and are not stored.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, Protocol

from gateway.core.batch import Batch
from gateway.core.clock import Clock
from gateway.core.command import (
    SET,
    Action,
    Assignment,
    CommandResult,
    Operation,
    Outcome,
    PartResult,
    RejectionCause,
)
from gateway.core.point import Layout, Value, ValueType
from gateway.core.role import Role
from gateway.kit.simulate.simulated_values import ValueGenerator
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.outboxes.outbox import Outbox, Position, Replay
from gateway.pipeline.flow.outboxes.stored_backlog import StoredRecord
from gateway.pipeline.flow.reporting.report import Reporter, ReportPolicy
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.flow.values.point_in_time import SnapshotGetter

_END: Final[Position] = (1 << 32, 0)  # after every real position, so there is nothing to read
_STEPS: Final = {Operation.RAISE: 1, Operation.LOWER: -1}


class Server(Protocol):
    """The interface that the simulator needs from a driver's server."""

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

    def bind(self, look: SnapshotGetter) -> None: ...

    async def run(self) -> None: ...


class SimulatedValues:
    """The simulated values of some layouts.

    Also acts as the `CommandService` of the server that exposes them.
    """

    def __init__(
        self, layouts: Mapping[Layout, Sequence[ValueGenerator]], *, clock: Clock, every_ns: int
    ) -> None:
        """`every_ns` is the interval between value updates."""
        self.moves = 0
        # called with all values of a layout on each update
        self.on_move: Callable[[Batch], None] = lambda _batch: None
        self._types: Final = {point.name: point.type for layout in layouts for point in layout.points}
        self.names: Final = tuple(self._types)
        self._layouts: Final = dict(layouts)
        self._clock: Final = clock
        self._every_s: Final = every_ns / 1e9
        self._began_ns: Final = clock.monotonic_ns()
        self._image: Final = Image(layouts)
        self._overrides: Final[dict[str, Value]] = {}
        self._reporters: Final = {layout: Reporter(layout, policy=ReportPolicy()) for layout in layouts}
        self._outboxes: list[Outbox] = []
        self._group: asyncio.TaskGroup | None = None

    async def run(self, server: Server, ready: Callable[[], None]) -> None:
        """Run the server and update the values until cancelled.

        `ready` is called once clients can connect.
        """
        server.bind(self._image.snapshot)
        for feed in server.feeds.values():
            self._outboxes.append(_outbox(feed.wake))
            feed.connect([[self._outboxes[-1]], []])
        self.move()
        async with asyncio.TaskGroup() as self._group:
            self._group.create_task(server.run())
            while not server.is_up:  # noqa: ASYNC110 - the listener has no event to wait for
                await asyncio.sleep(0.01)
            ready()
            while True:
                await asyncio.sleep(self._every_s)
                self.move()

    def move(self) -> None:
        """Update every value to the current time, and emit the changes as events."""
        self.moves += 1
        now_ns = self._clock.monotonic_ns()
        second = (now_ns - self._began_ns) / 1e9
        for number, (layout, motions) in enumerate(self._layouts.items()):
            values = tuple(
                [
                    self._overrides[point.name] if point.name in self._overrides else motion(second)
                    for point, motion in zip(layout.points, motions, strict=True)
                ]
            )
            batch = Batch(
                layout=layout, values=values, received_ns=self._clock.wall_ns(), monotonic_ns=now_ns
            )
            self.on_move(batch)
            self._image.update(batch)
            changed = self._reporters[layout].offer(batch, now_ns)
            # The first values are no events: nothing could store them yet, so they would count as lost.
            if changed is not None and self.moves > 1:
                changed.epoch, changed.seq = 1, self.moves * len(self._layouts) + number
                for outbox in self._outboxes:
                    outbox.offer(changed, "")

    # Manual overrides and commands from a control centre

    def has(self, name: str) -> bool:
        """Return whether the tag `device/tag` exists."""
        return name in self._types

    def type_of(self, name: str) -> ValueType:
        """Return the value type of the tag `device/tag`."""
        return self._types[name]

    def hold(self, name: str, value: Value) -> None:
        """Fix the tag `device/tag` at a value until it is released."""
        self._overrides[name] = value
        self.move()

    def release(self, name: str) -> None:
        """Resume the simulation of a fixed point."""
        self._overrides.pop(name, None)
        self.move()

    def launch(self, _name: str, work: Any) -> None:
        """Run a coroutine of the server as a background task."""
        assert self._group is not None  # clients can connect only while `run` is active
        self._group.create_task(work)

    def offline_reason(self, device: str) -> str:  # noqa: ARG002 - required by `CommandService`
        """Return "", because simulated devices are never offline."""
        return ""

    async def command(
        self,
        device: str,
        tag: str,
        value: Value,
        *,
        issuer: str,  # noqa: ARG002 - the simulator does no authorisation
        selection: str = "",
        role: Role | None = None,  # noqa: ARG002 - the simulator does no authorisation
        action: Action = SET,
        on_accepted: Callable[[], None] | None = None,  # noqa: ARG002 - a command finishes at once
    ) -> CommandResult:
        """Fix the tag at the commanded value, or one step from its position. A pulse latches it."""
        if action.operation in _STEPS:
            layout = next(item for item in self._layouts if item.device == device and tag in item.index)
            position = self._image.snapshot(layout).view().values[layout.index[tag]]
            assert isinstance(position, int | float)  # every step position has a generated value
            value = position + _STEPS[action.operation]
        self.hold(f"{device}/{tag}", value)
        return CommandResult(id=selection, outcome=Outcome.SENT, value=value)

    async def command_all(
        self, assignments: Sequence[Assignment], *, issuer: str, role: Role | None = None
    ) -> CommandResult:
        """Execute the assignments in order."""
        parts = []
        for item in assignments:
            result = await self.command(
                item.device, item.tag, item.value, issuer=issuer, role=role, action=item.action
            )
            parts.append(PartResult(f"{item.device}/{item.tag}", result))
        return CommandResult(id="", outcome=Outcome.SENT, parts=tuple(parts))

    async def reject(
        self,
        device: str,
        tag: str,
        value: Value,  # noqa: ARG002 - the simulator has no audit
        *,
        reason: str,
        cause: RejectionCause = RejectionCause.VALUE,
        **_details: object,
    ) -> CommandResult:
        """Return the result of a command that the server has rejected."""
        return CommandResult(id="", outcome=Outcome.REJECTED, reason=f"{device}/{tag}: {reason}", cause=cause)

    # the simulator does no authorisation
    async def select(self, device: str, tag: str, value: Value, **_details: object) -> CommandResult:  # noqa: ARG002
        """Accept every selection."""
        return CommandResult(id=f"{device}/{tag}", outcome=Outcome.ACCEPTED)

    async def cancel(self, selection: str) -> None:
        """Do nothing, because selections are not stored."""


class _NullJournal:
    """A null object that acts as a cursor, an empty journal and the background reader thread."""

    position: Position = _END
    is_at_end = True

    def acknowledge(self, after: Position, upto: Position) -> None:
        """Ignore the acknowledgement."""

    def skip(self, after: Position, upto: Position) -> None:
        """Ignore the range."""

    def is_acknowledged(self, position: Position) -> bool:  # noqa: ARG002 - nothing is recorded
        return False

    def read(self, max_bytes: int) -> Sequence[StoredRecord]:  # noqa: ARG002 - the journal is empty
        return ()

    def close(self) -> None:
        """Do nothing, because nothing is open."""

    def submit(
        self,
        work: Callable[[], Any],
        *,
        done: Callable[[Any], None],
        failed: Callable[[BaseException], None],  # noqa: ARG002 - the work cannot fail
    ) -> None:
        asyncio.get_running_loop().call_soon(done, work())


def _outbox(wake: Callable[[], None]) -> Outbox:
    """Return an in-memory outbox. Events are not stored while no client is connected."""
    nowhere = _NullJournal()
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
