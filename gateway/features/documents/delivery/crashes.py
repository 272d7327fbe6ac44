"""Decides when to dead-letter a document that makes a destination's driver fail or kills the process."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

from gateway.core.contracts.document_transport import ConfirmationFollows, OrderKeys
from gateway.core.errors import LinkError, RemoteProtocolError, StorageError
from gateway.core.poison import PoisonInputError, isolated
from gateway.disk.record import Position
from gateway.features.documents.delivery.fatal_attempts import FatalAttempts
from gateway.features.documents.records import StoredDocument, id_text

# Limit (Documents): Attempts to send a document on which the destination's driver fails unexpectedly.
# Beyond: The document is dead-lettered with the reason, and the next one is sent.
CRASHES_MAX: Final = 3

_HANDLED: Final = (LinkError, RemoteProtocolError, StorageError, OSError, ConfirmationFollows)


class CrashGuard:
    """Counts the unexpected exceptions of each document in one queue."""

    def __init__(self, queue: str, fatal: FatalAttempts | None) -> None:
        self._queue: Final = queue
        self._fatal: Final = fatal
        self._crashes: Final[dict[Position, int]] = {}
        self.unordered: Final[dict[Position, str]] = {}  # why `order_keys` failed; do not send these

    async def order_keys(self, stored: StoredDocument, keys: Callable[[], Awaitable[OrderKeys]]) -> OrderKeys:
        """Return a document's keys. If that raises, list the document in `unordered`."""
        fatal, attempt = self._fatal, (self._queue, stored.position)
        try:
            with isolated(*_HANDLED):
                if fatal is None or not fatal.is_watched(stored.position):
                    return await keys()
                if reason := fatal.rejection_reason(attempt):
                    raise PoisonInputError(reason)
                async with fatal.watch(attempt):
                    return await keys()
        except PoisonInputError as error:  # without its keys it could overtake a document that it depends on
            self.unordered[stored.position] = str(error)
            return frozenset()

    def send(
        self, stored: StoredDocument, send: Callable[[], Awaitable[str | None]]
    ) -> Awaitable[str | None]:
        """Call `send` and await it through `await_response`, unless the document has killed the process too
        often.
        """
        if self._fatal is None or not self._fatal.is_watched(stored.position):
            return self.await_response(stored, send())
        return self._send_watched(self._fatal, stored, send)

    async def _send_watched(
        self, fatal: FatalAttempts, stored: StoredDocument, send: Callable[[], Awaitable[str | None]]
    ) -> str | None:
        attempt = self._queue, stored.position
        if reason := fatal.rejection_reason(attempt):
            return reason
        async with fatal.watch(attempt):
            try:
                return await self.await_response(stored, send())
            finally:
                fatal.discard(attempt)

    async def await_response(self, stored: StoredDocument, response: Awaitable[str | None]) -> str | None:
        """Await a destination's response.

        An unexpected exception is raised as `LinkError`, so that the document is retried. After `CRASHES_MAX`
        of them, its text is returned as the rejection reason.
        """
        try:
            with isolated(*_HANDLED):
                return await response
        except TimeoutError:
            raise
        except OSError as error:  # a network or disk error; omit the file name, which may identify a patient
            raise LinkError(error.strerror or type(error).__name__) from None
        except PoisonInputError as error:
            self._crashes[stored.position] = crashes = self._crashes.get(stored.position, 0) + 1
            if crashes < CRASHES_MAX:  # the cause may be temporary, such as low memory
                raise LinkError(f"document {id_text(stored.id)}: {error}") from None
            return str(error)
        finally:
            del response  # its exception refers to this frame, and the cycle would keep the document

    def discard(self, stored: StoredDocument) -> None:
        """Drop the crash count of a document whose delivery has finished."""
        self._crashes.pop(stored.position, None)
        if self._fatal is not None:
            self._fatal.discard((self._queue, stored.position))
