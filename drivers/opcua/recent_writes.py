"""Read after write: a Read with a small MaxAge waits until a tag that was just written is read again.

Part 4, 5.10.2.2 allows a best-effort response. Most clients send MaxAge 0 with every Read, so always
honouring it would let any viewer set the polling rate of the devices. A Read therefore waits only
after a command, when the gateway reads the tag anyway.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterable
from typing import Final, TypeAlias

from drivers.opcua.nodes.address_space import AddressSpace
from gateway.core import quality as q
from gateway.core.command import Command, CommandResult, Outcome
from gateway.core.point import Layout
from gateway.core.snapshot import reading_of
from gateway.core.values.written_values import WrittenValues
from gateway.pipeline.flow.values.point_in_time import SnapshotGetter

WAIT_S: Final = 2.0
"""Maximum time that a Read waits for devices."""

_MAY_HAVE_CHANGED: Final = frozenset({Outcome.SENT, Outcome.VERIFIED, Outcome.UNKNOWN})

TagPosition: TypeAlias = tuple[Layout, int]


class RecentWrites:
    """The exposed tags that were written, until their cached values show it or a Read has waited for them."""

    def __init__(
        self, space: AddressSpace, *, get_snapshot: SnapshotGetter, monotonic_ns: Callable[[], int]
    ) -> None:
        self.written: WrittenValues | None = None  # None in simulators, which have no devices
        self._space: Final = space
        self._get_snapshot: Final = get_snapshot
        self._monotonic_ns: Final = monotonic_ns
        self._commands: Final[dict[str, Command]] = {}

    def record(self, command: Command, result: CommandResult) -> None:
        """Record a command, from any source, that may have changed an exposed tag."""
        name = command.target
        if result.outcome in _MAY_HAVE_CHANGED and self._space.points.points.locate(name) is not None:
            self._commands[name] = command

    def outdated(self, positions: Iterable[TagPosition | None], *, max_age_ms: float) -> list[Command]:
        """Return the writes to `positions` whose cached value is not bad, and older than `max_age_ms`.

        `positions` is not consumed while no write is pending.
        """
        if not self._commands or self.written is None:
            return []
        now_ns, pending = self._monotonic_ns(), dict[TagPosition, Command]()
        for name, command in list(self._commands.items()):
            position = self._space.points.points.locate(name)
            if position is None or not self.written.is_outdated(command.device, command.tag):
                del self._commands[name]
                continue
            reading = reading_of(self._get_snapshot(position[0]), position[1])
            if not q.is_bad(reading.quality) and (now_ns - reading.monotonic_ns) / 1e6 >= max_age_ms:
                pending[position] = command
        return [pending[position] for position in pending.keys() & positions] if pending else []

    async def wait(self, commands: list[Command], *, timeout_s: float) -> None:
        """Return when the devices show the results of `outdated`, or after `timeout_s`."""
        assert self.written is not None
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                for command in commands:
                    await self.written.wait_shown(command.device, command.tag)
        for command in commands:  # wait only once per write, so that a slow device does not delay every Read
            if self._commands.get(command.target) is command:
                del self._commands[command.target]

    async def is_verified(self, name: str, result: CommandResult, *, timeout_s: float) -> bool:
        """Return whether the tag `name` shows the command that has just returned `result` in time."""
        if self.written is None:
            return False
        device, _, tag = name.partition("/")
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                return await self.written.wait_shown(device, tag, command_id=result.id)
        return False
