"""The interface between the batching engine and the code for one kind of receiver.

A sink encodes records into rows, sends a list of rows, and classifies the outcome:

| outcome of `send`                    | meaning                                  | the engine               |
|--------------------------------------|------------------------------------------|--------------------------|
| returns nothing                      | all rows are stored durably              | acknowledges them        |
| returns `RowRejection`s              | these are rejected, the rest is stored   | sets them aside          |
| `BatchRejectedError`                 | at least one unknown row is rejected     | bisects the batch        |
| `BatchTooLargeError`                 | the request is too large                 | sends smaller batches    |
| `NotReadyError`                      | a login, right, table or topic is wrong  | waits, reports a problem |
| `BusyError`                          | the receiver asks for a pause            | waits at least that long |
| `LinkError`, `OSError`, or a timeout | the receiver is unreachable or failing   | reconnects with backoff  |

Reasons are logged and shown in the status, so they must not contain secrets.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Container, Sequence
from typing import Generic, TypeVar

import msgspec

from gateway.config.site import PublishRule
from gateway.core.batch import Batch
from gateway.core.errors import GatewayError, LinkError
from gateway.pipeline.flow.uplink import Routes, UplinkFeed

T = TypeVar("T")


class NotReadyError(LinkError):
    """The receiver responds, but accepts nothing until its setup or the uplink's configuration changes."""


class BusyError(LinkError):
    """The receiver is overloaded. `retry_after_s` is the delay that it requested, or 0."""

    def __init__(self, reason: str, *, retry_after_s: float = 0.0) -> None:
        super().__init__(reason)
        self.retry_after_s = retry_after_s


class BatchRejectedError(GatewayError):
    """The receiver rejected at least one row without identifying it. All rows are sent again in parts.

    `is_certain` means that the response blames the data, as a violated constraint does. Otherwise the cause
    may be the configuration, so rows are set aside only if the receiver stores another row of the batch.
    """

    def __init__(self, reason: str, *, is_certain: bool = False) -> None:
        super().__init__(reason)
        self.is_certain = is_certain


class BatchTooLargeError(BatchRejectedError):
    """The request exceeds a size limit of the receiver. A row that is too large by itself is set aside."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason, is_certain=True)


class Record(msgspec.Struct, gc=False):
    """One journal record to encode."""

    batch: Batch
    rule: PublishRule | None  # None for alarm changes, which are available only through `messages`
    is_historical: bool  # replayed from the journal, or read from a device's history
    stream: str
    routes: Routes
    needs_topic: bool = False  # `messages` was called

    def messages(self) -> list[tuple[bytes, bytes]]:
        """Return (topic, payload) pairs in the rule's format, or one JSON object for each alarm change.

        A publish rule without a topic has no messages: see `Uplink.complete_rule`.
        """
        batch, self.needs_topic = self.batch, True
        messages: list[tuple[bytes, bytes]] = []
        for route in self.routes(self.stream, batch.layout):
            messages += route.messages(batch, historical=self.is_historical)
        return messages


class Row(msgspec.Struct, Generic[T], eq=False, gc=False):
    """A unit of data for the receiver. It may hold a whole record if `Sink.split` can divide it."""

    target: bytes  # table, measurement or topic; rejected rows are listed and retried by target
    data: T
    size_bytes: int  # approximate size in a request, for batch limits and bandwidth shares
    count: int = 1  # the number of rows or messages that it stands for in the uplink's counters
    refusal: str = ""  # why the receiver cannot store it, if that is known: it is set aside without a request


class RowRejection(msgspec.Struct, Generic[T], frozen=True):
    """A row that the receiver rejected because of its content."""

    index: int  # position in the list that was passed to `send`
    reason: str
    part: Row[T] | None = None  # set if only this part was rejected; a row may have several of these


class Sink(ABC, Generic[T]):
    """The connection to one receiver.

    The engine never runs two of its coroutines at once, and cancels each at the uplink's `timeout`. After any
    failure other than a rejection it calls `close`, and later `open`. Rows outlive a connection, and
    a row may be sent again after it was stored.
    """

    address: str = ""
    """The receiver's address for the status, without credentials."""

    remark: str = ""
    """A note that is shown while the uplink is healthy, for example that delivery cannot be verified."""

    def configure(self, feed: UplinkFeed) -> None:
        """Receive the site and its rules, before `open` and after each reload. Clear caches here."""

    @abstractmethod
    async def open(self) -> None:
        """Connect, log in and prepare the receiver. Raises the same errors as `send`."""

    @abstractmethod
    def encode(self, record: Record) -> Sequence[Row[T]]:
        """Convert a record to rows, without I/O. It is called only after `open` has succeeded once.

        It is called again for a record that is not stored yet if a reload changes the record's rule.
        """

    @abstractmethod
    async def send(self, rows: Sequence[Row[T]]) -> Sequence[RowRejection[T]]:
        """Store rows, which may have different targets, in order. See the module's table for the outcomes."""

    def split(self, row: Row[T]) -> Sequence[Row[T]]:  # noqa: ARG002 - used by subclasses
        """Divide a rejected row into two or more smaller ones, or return nothing if it is indivisible."""
        return ()

    def field_of(self, row: Row[T]) -> bytes:  # noqa: ARG002 - used by subclasses
        """Return the name of an indivisible row's field, or an empty name if it stands for its whole target.

        After a search has found a rejected row, later rows of that field get requests of their own.
        """
        return b""

    def separate(
        self, row: Row[T], fields: Container[bytes]
    ) -> tuple[list[Row[T]], list[tuple[bytes, Row[T]]]]:
        """Return the rest of a row, and its indivisible parts that belong to `fields`, each with its field.

        Override it if `split` returns divisible parts, or if sending those is expensive.
        """
        parts = [(self.field_of(part), part) for part in self.split(row) or [row]]
        selected = [(field, part) for field, part in parts if field in fields]
        return ([part for field, part in parts if field not in fields] if selected else [row]), selected

    @abstractmethod
    def dump(self, row: Row[T]) -> bytes:
        """Serialise a rejected row for the disk. Operators see it, so prefer readable text."""

    @abstractmethod
    def load(self, target: bytes, payload: bytes) -> Row[T]:
        """Restore a row from the result of `dump`, to send it again.

        Raises `ValueError` if it cannot: an operator can change the target, or move in messages of any other
        uplink.
        """

    async def check(self) -> None:
        """Verify that an idle receiver is still available. Raises the same errors as `send`."""

    @abstractmethod
    async def close(self) -> None:
        """Release the connection without waiting for the receiver. It is also called if `open` failed."""

    def transferred_bytes(self) -> tuple[int, int] | None:
        """Return the bytes sent and received over all connections, or None to count the rows' sizes."""
        return None
