"""Turns the write requests of a server's clients into commands, and their results into exception codes."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Coroutine, Mapping, Sequence
from typing import Any, Final

from drivers.modbus.serving.register_map import Served, Write
from drivers.modbus.wire.pdu import ExceptionCode
from gateway.core.command import Assignment, CommandResult, Outcome, RejectionCause
from gateway.core.point import Value
from gateway.core.ports import CommandService
from gateway.core.quality import GOOD
from gateway.core.values.conversion import ConversionError
from gateway.core.values.written_values import WrittenValues

_SHOWN_WAIT_S: Final = 0.25  # well below the usual timeouts of clients
STEP_CODES: Final = (1, 2)  # lower and raise


class ServerWrites:
    """Executes the writes of all clients of one server."""

    def __init__(self, commands: CommandService) -> None:
        self.written: WrittenValues | None = None
        self._commands: Final = commands
        # These have at most one entry for each writable point.
        self._in_progress: Final[Counter[tuple[str, str]]] = Counter()
        self._mask_locks: Final[defaultdict[Served, asyncio.Lock]] = defaultdict(asyncio.Lock)
        self._shared: Final[dict[Served, Value]] = {}  # see `lagging`

    def lagging(self) -> Mapping[Served, Value]:
        """Return the values that clients wrote to shared registers, and that no reading shows yet."""
        for served in [served for served in self._shared if not self._is_outdated(served)]:
            del self._shared[served]
        return self._shared

    async def reject_write_back(self, write: Write, issuer: str) -> ExceptionCode:
        """Reject a request that may undo a write only because its client read the register too early."""
        reason = (
            "found bits that were read before the device showed its last write, "
            "expected a later reading, or function 22"
        )
        await self._commands.reject(
            *write.served.tag, write.value, issuer=issuer, reason=reason, cause=RejectionCause.BUSY
        )
        return ExceptionCode.SERVER_DEVICE_FAILURE

    def needed(self, writes: Sequence[Write]) -> list[Write]:
        """Leave out the parts of registers that a request contains only because it writes whole registers."""
        changes = [write for write in writes if not self._is_unchanged(write)]
        return [write for write in changes if not self._is_repeated(write)] or changes

    def submit(
        self, writes: Sequence[Write], issuer: str, *, read_tags: Collection[tuple[str, str]] = ()
    ) -> Coroutine[Any, Any, ExceptionCode | None]:
        """Return a coroutine that executes one request as one command, and returns None if it is confirmed.

        The points count as written from this call on, as the next request may be in the same TCP segment.
        For `read_tags`, which the same request reads, it also waits for the new reading, at most `within`.
        """
        tags = [write.served.tag for write in writes]
        self._in_progress.update(tags)
        self._shared.update({write.served: write.value for write in writes if write.is_shared})

        async def run() -> ExceptionCode | None:
            try:
                code = await self._execute(writes, issuer)
            finally:
                self._in_progress.subtract(tags)
            # A client that reads the register next, to change another bit, would write the old bits back.
            if code is None and (shared := [write.served for write in writes if write.is_shared]):
                await self.wait_briefly(shared)
            if code is None and read_tags:
                points = [write.served for write in writes if write.served.shows_writes]
                await self._wait_shown([served for served in points if served.tag in read_tags])
            return code

        return run()

    async def wait_briefly(self, points: Sequence[Served]) -> None:
        """Wait until the readings show the last writes, but not so long that a client times out."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_SHOWN_WAIT_S):
                await self._wait_shown(points)

    def is_awaited(self, served: Served) -> bool:
        """Return whether a device has confirmed a write that the point's reading does not show yet."""
        return self.written is not None and self.written.pending_value(*served.tag) is not None

    async def modify(
        self, partial: Sequence[Write], compose: Callable[[], list[Write] | ExceptionCode], issuer: str
    ) -> ExceptionCode | None:
        """Execute a mask write that keeps some bits of the points in `partial`, once their values are known.

        `compose()` applies the masks to the current readings.
        """
        async with self._mask_locks[partial[0].served]:
            await self._wait_shown([write.served for write in partial])
            writes = compose()
            if isinstance(writes, ExceptionCode):
                await self._reject_mask(partial[0].served, issuer, RejectionCause.DEVICE)
                return writes
            kept = {write.served for write in partial}
            for write in writes:
                if write.served in kept and (not write.is_current or self._is_outdated(write.served)):
                    cause = RejectionCause.BUSY if write.is_current else RejectionCause.DEVICE
                    await self._reject_mask(write.served, issuer, cause)
                    return ExceptionCode.SERVER_DEVICE_FAILURE
            writes = self.needed(writes)
            return await self.submit(writes, issuer) if writes else None

    async def _reject_mask(self, served: Served, issuer: str, cause: RejectionCause) -> None:
        state = "was not read since the last write" if cause is RejectionCause.BUSY else "is bad or stale"
        reason = f"a mask write needs the value of the register, which {state}"
        await self._commands.reject(*served.tag, None, issuer=issuer, reason=reason, cause=cause)

    async def _execute(self, writes: Sequence[Write], issuer: str) -> ExceptionCode | None:
        assignments = []
        for write in writes:
            point = write.served.point
            try:
                assignments.append(Assignment(device=point.device, tag=point.tag, value=_converted(write)))
            except ConversionError as error:
                await self._commands.reject(*write.served.tag, write.value, issuer=issuer, reason=str(error))
                return ExceptionCode.ILLEGAL_DATA_VALUE
        if len(assignments) == 1:
            only = assignments[0]
            result = await self._commands.command(only.device, only.tag, only.value, issuer=issuer)
        else:
            result = await self._commands.command_all(assignments, issuer=issuer)
        if result.outcome.is_confirmed:
            return None
        return _exception_code(
            result, is_offline=any(self._commands.offline_reason(item.device) for item in assignments)
        )

    def _is_unchanged(self, write: Write) -> bool:
        if write.served.takes_steps:  # only a position that is no code was certainly just written back
            return write.is_shown and not write.is_alone and write.value not in STEP_CODES
        return write.is_shown and not self._is_outdated(write.served)

    def _is_repeated(self, write: Write) -> bool:
        """Return whether a shared register carries a pulse or double command that was just sent."""
        conversion = write.served.conversion
        if (
            not write.is_shared
            or write.served.takes_steps
            or self.written is None
            or conversion is None
            or conversion.point.is_repeatable
        ):
            return False
        point = write.served.point
        pending = self.written.pending_value(point.device, point.tag)
        return pending is not None and conversion.to_wire(pending, GOOD)[0] == write.value

    def _is_outdated(self, served: Served) -> bool:
        is_tracked = self.written is not None and self.written.is_outdated(*served.tag)
        return is_tracked or self._in_progress[served.tag] > 0

    async def _wait_shown(self, points: Sequence[Served]) -> None:
        if self.written is not None:
            for served in points:
                await self.written.wait_shown(*served.tag)


def _converted(write: Write) -> Value:
    if write.value is None:
        raise ConversionError('found NaN or data that means "no value", expected a value')
    if write.served.takes_steps and write.is_shown and not write.is_alone:
        raise ConversionError(
            f"found {write.value!r} in a shared register, which is both the position and the code of a step, "
            "expected a mask write (function 22), or a separate register for the step position"
        )
    conversion = write.served.conversion
    return write.value if conversion is None else conversion.from_wire(write.value)


def _exception_code(result: CommandResult, *, is_offline: bool) -> ExceptionCode:
    """Return the code for the first failure. It is never 6 (busy), which invites the client to retry."""
    parts = (part.result for part in result.parts if part.result.cause is not RejectionCause.SKIPPED)
    failure = next((part for part in parts if not part.outcome.is_confirmed), result)
    if failure.cause is RejectionCause.VALUE:
        return ExceptionCode.ILLEGAL_DATA_VALUE
    if failure.outcome in {Outcome.UNKNOWN, Outcome.EXPIRED} or is_offline:
        return ExceptionCode.GATEWAY_TARGET_DEVICE_FAILED_TO_RESPOND
    return ExceptionCode.SERVER_DEVICE_FAILURE
