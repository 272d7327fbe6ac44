"""Tracks messages that the receiver may still reject while the next ones are sent."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final, NamedTuple

from drivers.hl7.wire.acks import Ack
from gateway.core.errors import LinkError


def rejection_reason_of(ack: Ack) -> str | None:
    """Return the reason for a negative acknowledgement, without patient data, or None for a positive one."""
    if ack.is_positive:
        return None
    return f"the receiver responded with {ack.code}{ack.reason and f': {ack.reason}'}"


def as_ambiguous(ack: Ack) -> Ack:
    """Add a note to the reason that the rejection may be meant for another message."""
    note = "possibly for another message with the same control ID"
    return ack._replace(reason=f"{ack.reason}; {note}" if ack.reason else note)


def is_not_rejected(result: asyncio.Future[str | None]) -> bool:
    """Return whether a future from `LateAcks.expect` is still pending or completed successfully."""
    return not result.done() or (
        not result.cancelled() and not result.exception() and result.result() is None
    )


def is_power_of_ten(count: int) -> bool:
    """Return whether a count is 1, 10, 100 and so on.

    This limits logging, because some receivers never stop.
    """
    return str(count).strip("0") == "1"


class _OpenMessage(NamedTuple):
    timer: asyncio.TimerHandle
    on_response: Callable[[str], None]


class LateAcks:
    """The open messages of one connection, by control ID. The queue limits their number."""

    def __init__(self) -> None:
        self._open: Final[dict[str, dict[asyncio.Future[str | None], _OpenMessage]]] = {}

    @property
    def is_empty(self) -> bool:
        """Whether no message is open."""
        return not self._open

    @property
    def control_ids(self) -> list[str]:
        """The IDs of the open messages."""
        return list(self._open)

    def expect(
        self, control_id: str, wait_s: float, on_response: Callable[[str], None]
    ) -> asyncio.Future[str | None]:
        """Return a future for the reason of a rejection.

        Its result is None after AA, or after `wait_s` without a response.
        """
        loop = asyncio.get_running_loop()
        result: asyncio.Future[str | None] = loop.create_future()
        timer = loop.call_later(wait_s, self._resolve, control_id, result, None)
        self._open.setdefault(control_id, {})[result] = _OpenMessage(timer, on_response)
        return result

    async def wait_until_free(self, control_id: str) -> None:
        """Wait until no open message has this ID."""
        for result in list(self._open.get(control_id, ())):
            await asyncio.wait([result])
            self._resolve(control_id, result, None)  # still listed if the future was cancelled

    async def wait_until_empty(self) -> None:
        """Wait until no message is open."""
        for control_id in list(self._open):
            await self.wait_until_free(control_id)

    def is_open(self, control_id: str) -> bool:
        """Return whether a message with this ID awaits its acknowledgement."""
        return control_id in self._open

    def record_ack(self, ack: Ack, *, is_shared: bool = False) -> bool:
        """Record the acknowledgement if it belongs to an open message, and return whether it does.

        If several messages share the ID, a rejection applies to all open ones and AA to none.
        """
        results = list(self._open.get(ack.control_id, ()))
        if ack.is_final and not (is_shared and ack.is_positive):
            for result in results:
                self._open[ack.control_id][result].on_response(ack.text)
                self._resolve(ack.control_id, result, rejection_reason_of(ack))
        return bool(results)

    def close(self, reason: str) -> None:
        """Fail all open messages with `LinkError`, so that they stay in the queue."""
        for timers in self._open.values():
            for result, (timer, _) in timers.items():
                timer.cancel()
                if not result.done():
                    result.set_exception(LinkError(reason))
                    result.exception()  # at shutdown there may be no task left to retrieve it
        self._open.clear()

    def _resolve(self, control_id: str, result: asyncio.Future[str | None], rejection: str | None) -> None:
        timers = self._open.get(control_id, {})
        if result in timers:
            timers.pop(result).timer.cancel()
            if not timers:
                del self._open[control_id]
            if not result.done():
                result.set_result(rejection)
