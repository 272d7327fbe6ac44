"""Read after write: a Read with a small MaxAge waits until a tag that was just written is read again.

Part 4, 5.10.2.2 allows a best-effort response. Most clients send MaxAge 0 with every Read, so always
honouring it would let any viewer set the polling rate of the devices. An extra device read is therefore made
only when the cached value is known to be outdated, which is after a command.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple, TypeAlias

from drivers.opcua.nodes.address_space import AddressSpace
from gateway.core import quality as q
from gateway.core.command import Command, CommandResult, Outcome
from gateway.core.driver import DeviceReader
from gateway.core.point import Layout, Value
from gateway.pipeline.flow.image import stale_after_ns
from gateway.pipeline.flow.point_in_time import SnapshotGetter

WAIT_S: Final = 2.0
"""Maximum time that a Read waits for devices."""

POLL_S: Final = 0.01
READS: Final = 2  # the first result may come from a scan that started before the write
# a scan that ends this long after a write is assumed to have started after it
SETTLED_NS: Final = 2_000_000_000
_MAY_HAVE_CHANGED: Final = frozenset({Outcome.SENT, Outcome.VERIFIED, Outcome.UNKNOWN})

TagPosition: TypeAlias = tuple[Layout, int]


class Write(NamedTuple):
    """A command whose effect the cache does not show yet."""

    name: str  # `device/tag`
    device: str
    value: Value
    monotonic_ns: int


class RecentWrites:
    """Tracks the last command for each exposed tag until the cached value reflects it."""

    def __init__(self, space: AddressSpace, *, look: SnapshotGetter, monotonic_ns: Callable[[], int]) -> None:
        self.devices: DeviceReader | None = None  # None in simulators, which have no devices
        self._space: Final = space
        self._get_snapshot: Final = look
        self._monotonic_ns: Final = monotonic_ns
        self._writes: Final[dict[str, Write]] = {}

    def record(self, command: Command, result: CommandResult) -> None:
        """Record a command, from any source, that may have changed an exposed tag."""
        name = command.target
        if result.outcome in _MAY_HAVE_CHANGED and self._space.points.points.locate(name) is not None:
            self._writes[name] = Write(name, command.device, command.value, self._monotonic_ns())

    def outdated(self, positions: Iterable[TagPosition | None], *, max_age_ms: float) -> list[Write]:
        """Return the writes to `positions` whose cached value is older than `max_age_ms`.

        `positions` is not consumed while no write is pending.
        """
        if not self._writes:
            return []
        now_ns, pending = self._monotonic_ns(), dict[TagPosition, Write]()
        for write in [*self._writes.values()]:
            position = self._pending_position(write)
            if position is None:
                del self._writes[write.name]
            elif (now_ns - self._read_ns(position)) / 1e6 >= max_age_ms:
                pending[position] = write
        return [pending[position] for position in pending.keys() & positions] if pending else []

    async def refresh(self, writes: list[Write], *, timeout_s: float) -> None:
        """Request a read of the devices, and return when the tags are up to date or after `timeout_s`."""
        deadline_ns = self._monotonic_ns() + int(timeout_s * 1e9)
        for _ in range(READS):
            requested_ns = self._monotonic_ns()
            if self.devices is not None and requested_ns < deadline_ns:
                for device in {write.device for write in writes if self._pending_position(write) is not None}:
                    self.devices.read_now(device)
            # the image has no event
            while self._monotonic_ns() < deadline_ns and self._is_waiting(writes, requested_ns):  # noqa: ASYNC110
                await asyncio.sleep(POLL_S)
        for write in writes:  # try only once per write, so that a slow device does not delay every Read
            if self._writes.get(write.name) is write:
                del self._writes[write.name]

    def _is_waiting(self, writes: Iterable[Write], since_ns: int) -> bool:
        positions = map(self._pending_position, writes)
        return any(position is not None and self._read_ns(position) <= since_ns for position in positions)

    def _pending_position(self, write: Write) -> TagPosition | None:
        """Return the tag's position if its cache may still hold the previous value with good quality, else
        None.
        """
        points = self._space.points.points
        position = points.locate(write.name)
        if position is None:  # removed by a reload
            return None
        layout, column = position
        now_ns = self._monotonic_ns()
        cached = points.last_values(self._get_snapshot(layout), now_ns)
        is_settled = (
            is_same(cached.values[column], write.value)
            or q.level(cached.quality(column)) == q.BAD
            or self._read_ns(position) >= write.monotonic_ns + SETTLED_NS
            or now_ns > write.monotonic_ns + stale_after_ns(points.period_ns(layout))
        )
        return None if is_settled else position

    def _read_ns(self, position: TagPosition) -> int:
        read_ns = self._get_snapshot(position[0]).monotonic_ns
        return read_ns if isinstance(read_ns, int) else read_ns[position[1]]


def is_same(cached: object, written: object) -> bool:
    """Return whether two values are equal, allowing for the rounding of 32-bit floats."""
    if isinstance(cached, float) and isinstance(written, int | float):
        return math.isclose(cached, written, rel_tol=1e-6)
    return cached == written
