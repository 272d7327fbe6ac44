"""Sources and destinations of documents: what a driver implements for the section `documents`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, Protocol, TypeAlias, runtime_checkable

import msgspec

from gateway.core.documents.document import Document, DocumentKind
from gateway.core.documents.document_envelope import NO_ENVELOPE
from gateway.core.errors import LinkError, StorageError

if TYPE_CHECKING:  # needed only for annotations
    from gateway.config.document_models import DestinationModel, SourceModel
    from gateway.core.contracts.resume import ResumePositions
    from gateway.core.health.components import ListenerLoad


class HoldQueue(LinkError):
    """Raised by `DocumentDestination.send` when retrying cannot help and an operator must intervene.

    The queue is paused until an operator releases it. The reason must not contain patient data.
    """


class WaitsForEarlierVersion(LinkError):
    """Raised by the confirmation of a `ConfirmationFollows` if the document has not been sent, because an
    earlier version of it is still queued. It is retried later, and this is not reported as a failure.
    """


class ConfirmationFollows(Exception):  # not an error: sending continues with the next documents
    """Raised by `DocumentDestination.send` when the document has arrived but will be accepted or rejected
    later.

    The wait can last hours. After a gateway restart the document is sent again.
    """

    def __init__(
        self, confirmation: Awaitable[str | None], *, is_stored: Callable[[], bool] = lambda: False
    ) -> None:
        """Awaiting `confirmation` returns or raises what `send` would.

        `is_stored` is called if the gateway stops or reloads first. It returns True if the destination has
        stored the document and has not rejected it so far. The document then counts as delivered.
        """
        super().__init__("confirmation pending")
        self.answer = confirmation
        self.is_stored = is_stored


@runtime_checkable
class SizedChunks(Protocol):
    """Chunks of a known total size. The intake stores a large document without buffering its start."""

    def __iter__(self) -> Iterator[bytes]:
        """Yield the chunks. May block."""
        ...

    def size_bytes(self) -> int:
        """Return the expected total size. May block."""
        ...


class DocumentIntake(Protocol):
    """Accepts documents from a source."""

    async def accept(
        self,
        chunks: Iterable[bytes] | bytes,
        *,
        sender: str = "",
        file_name: str = "",
        is_repetition_possible: bool = False,
        may_be_several: bool = False,
        label: str = "",
        envelope: Mapping[str, str] = NO_ENVELOPE,
    ) -> None:
        """Store a document, or with `may_be_several` all documents in these bytes.

        They are on disk when this returns; only then acknowledge them or delete the file. An iterable
        `chunks` may block and is read in a thread. `sender` is the sender's IP address, or `NAME at ADDRESS`,
        for the audit log and for routes. `envelope` holds the AE titles: see `document_envelope`.
        `is_repetition_possible` means that the sender may resend after a lost acknowledgement. `label` is the
        `DocumentKind.title`, if the source already knows it.

        Raises `ValueError` with a human-readable message if the documents are permanently rejected, and
        `StorageError` if the source should retry all of them later.
        """
        ...

    def accept_short(
        self, data: bytes, *, sender: str, label: str, then: Callable[[StorageError | None], None]
    ) -> bool:
        """Store a short message that may be a duplicate, like `accept` but without the cost of a task.

        `then` is called with None once it is on disk, or with the error. Returns False if nothing was done;
        the caller then uses `accept`, which can wait or report the reason.
        """
        ...


@runtime_checkable
class AcknowledgementIntake(Protocol):
    """A `DocumentIntake` that passes acknowledgements to the destinations that wait for them."""

    async def accept_acknowledgement(
        self, data: bytes, *, sender: str, is_repetition_possible: bool, label: str
    ) -> bool:
        """As `DocumentIntake.accept`, for a document that may acknowledge one that the gateway has sent.

        Returns whether it was matched with such a document. It is not routed back to where it came from.
        """
        ...


@runtime_checkable
class ReportingIntake(Protocol):
    """A `DocumentIntake` that stores what a source has responded. Its methods do no I/O."""

    def record_acknowledgement(self, data: bytes, acknowledgement: bytes) -> None:
        """Store the response to the document that was just accepted as `data`; empty if none is due."""
        ...

    def record_rejection(
        self, data: bytes, *, sender: str, reason: str, acknowledgement: bytes = b""
    ) -> None:
        """Store a rejected message. `data` is empty if it was not read."""
        ...


class AcknowledgementMatch(NamedTuple):
    """A sent document that an acknowledgement may refer to."""

    is_same_host: bool  # the acknowledgement came from the destination's address
    is_open: bool  # the document is still waiting for an acknowledgement
    apply: Callable[[], None]


@runtime_checkable
class AcknowledgedAtSource(Protocol):
    """A `DocumentDestination` whose receiver may send its acknowledgements to a source."""

    def match_acknowledgement(self, data: bytes, *, sender: str) -> AcknowledgementMatch | None:
        """Return the document that `data` may acknowledge, if any. This does not change anything."""
        ...

    def follow_rejections(self, name: str, positions: ResumePositions, on_lost: Callable[[], None]) -> None:
        """Call `on_lost` if a document that counts as delivered is rejected, also after a restart.

        Called once, after the previous destination with this name was closed.
        """
        ...


class ArchivedDocument(msgspec.Struct, frozen=True, kw_only=True):
    """A document that is still stored in the archive."""

    id: str  # the id as users enter it
    fields: Mapping[str, str]  # values of the indexed fields: see `IndexedKind`


@runtime_checkable
class DocumentArchive(Protocol):
    """A `DocumentIntake` that can also retrieve documents.

    Its methods block and may be called from any thread.
    """

    def read_archive(self, *, after: str) -> Iterator[ArchivedDocument]:
        """Yield the documents of this type newer than `after` (all if empty), oldest first.

        Raises `StorageError`.
        """
        ...

    def content(self, document: str, *, by: str = "") -> Iterator[bytes]:
        """Yield a document's bytes, auditing `by` as the reader.

        Raises `StorageError` if it no longer exists.
        """
        ...

    def record_search(self, places: Sequence[str], *, by: str) -> None:
        """Record in the audit log that `by` searched these fields."""
        ...


class ArchivedContent(NamedTuple):
    """Access to the bytes of a stored document."""

    chunks: Callable[[], Iterator[bytes]]  # blocks, and raises `StorageError`
    file: Path | None  # a file with exactly these bytes, unless the document is small; never modify it


@runtime_checkable
class RandomAccessArchive(DocumentArchive, Protocol):
    """A `DocumentArchive` whose documents can be read in part."""

    def locate(self, document: str, *, by: str) -> ArchivedContent | None:
        """Return a document's content, auditing `by` as the reader, or None if it no longer exists.

        Raises `StorageError`.
        """
        ...


@runtime_checkable
class AccessAudit(Protocol):
    """A `DocumentIntake` that records each access in the audit log before data is disclosed."""

    async def record_access(
        self,
        did: str,
        *,
        by: str,
        resources: Sequence[str] = (),
        places: Sequence[str] = (),
        destination: str = "",
        documents: int = 0,
        failure: str = "",
    ) -> None:
        """Persist an audit record of an access. On `StorageError`, the data must not be disclosed.

        `did` is read, search, create or update. `resources` are names without patient data. `places` are the
        fields that were searched.

        `did` is retrieve for the outcome of a request for several documents. `documents` were sent to
        `destination`, or else to `by`. `failure` says why others were not, without patient data.
        """
        ...


def _ignore_progress() -> None:
    """Do nothing."""


def _ignore_text(_text: str) -> None:
    """Do nothing."""


class OutgoingDocument(msgspec.Struct, frozen=True, kw_only=True):
    """One document for one destination."""

    id: str  # stays the same if the document is sent again after a lost acknowledgement
    origin: str = ""  # stays the same even if an operator resends the document later
    document: Document
    label: str  # short description without patient data
    file_name: str  # original file name; may contain a patient's name
    topic: bytes = b""  # topic set by the map that produced the document
    may_be_repeated: bool  # the destination may have it already
    chunks: Callable[[], Iterator[bytes]]  # its bytes; blocks, and raises `StorageError`
    file: Path | None = None  # a stored file with exactly these bytes; may be read or linked, never modified
    original_digest: str = ""  # digest of the document as it was received, if an edit has changed it
    has_edited_input: bool = False  # a map has written it from a document that an edit has changed
    written_types: frozenset[str] = frozenset()  # the resource types that the destination's maps write
    # Reports that work on the document advances, from any thread. Reading `chunks` already does so.
    on_progress: Callable[[], None] = _ignore_progress
    # Reports the receiver's whole response as text, positive or negative. It may contain patient data. Call
    # it for each response, from any thread, before `send` or its confirmation ends.
    on_response: Callable[[str], None] = _ignore_text
    # Reports why an accepted document changed nothing, without patient data. `send` then returns None.
    on_no_effect: Callable[[str], None] = _ignore_text


class DocumentSource(Protocol):
    """Receives documents. It opens nothing before `run`."""

    @property
    def last_error(self) -> str:
        """The reason why no documents can arrive, without patient data; empty if the source works."""
        ...

    async def run(self, intake: DocumentIntake) -> None:
        """Run until cancelled. An exception is logged and restarts only this source."""
        ...

    def close(self) -> None:
        """Release resources. Called when the source will not run again."""
        ...


@runtime_checkable
class CountingTransport(Protocol):
    """A `DocumentSource` or `DocumentDestination` that counts what may need attention, for the status."""

    @property
    def counters(self) -> Mapping[str, int]:
        """Event counts since startup, keyed by a human-readable description."""
        ...


@runtime_checkable
class RejectingSource(Protocol):
    """A `DocumentSource` that rejects documents itself, before they reach its intake."""

    @property
    def refused(self) -> int:
        """The number of documents rejected since startup."""
        ...


@runtime_checkable
class RejectionStoringDestination(Protocol):
    """A `DocumentDestination` that stores the remote system's responses to rejected documents."""

    def rejections(self, document: str) -> Sequence[str]:
        """Return the rejection messages for a document id.

        They may quote the document, so they need the same access rights.

        Blocks. Raises `OSError`.
        """
        ...


class DocumentDestination(Protocol):
    """Sends documents, one at a time."""

    async def send(self, document: OutgoingDocument) -> str | None:
        """Send a document.

        Return None once it has arrived, or the reason if the destination rejects it permanently.

        The reason contains no patient data. Raise `LinkError`, `RemoteProtocolError` or `TimeoutError` to
        have the document sent again later.
        """
        ...

    def close(self) -> None:
        """Release resources. Called when nothing more will be sent."""
        ...


class PortStatus(NamedTuple):
    """The state of the port of a `ListeningDestination`."""

    error: str = ""  # why no receiver can connect
    awaited: str = ""  # describes the connection that is awaited; empty while a receiver is connected
    load: ListenerLoad | None = None


@runtime_checkable
class ListeningDestination(Protocol):
    """A `DocumentDestination` to which its receiver connects."""

    async def serve(self, on_connected: Callable[[], None]) -> None:
        """Listen until cancelled. Calling `on_connected` ends the retry delay of the queue."""
        ...

    def port_status(self) -> PortStatus:
        """Return the state of the port."""
        ...


OrderKeys: TypeAlias = frozenset[Hashable]


@runtime_checkable
class OrderedDestination(Protocol):
    """A `DocumentDestination` that gets several documents at once, some of which must stay in order."""

    async def order_keys(self, document: OutgoingDocument) -> OrderKeys:
        """Return the ordering keys, which identify what the document is about. Raises `StorageError`.

        The document is sent only after all earlier documents with one of these keys are delivered or
        dead-lettered.
        """
        ...


@runtime_checkable
class CommittingDestination(Protocol):
    """A `DocumentDestination` whose commitments are reported to senders. It also gets duplicates."""

    @property
    def reports_commitments(self) -> bool:
        """Whether this is enabled in its configuration."""
        ...

    def require_commitment(self, fields: Mapping[str, str], *, after: tuple[int, int]) -> None:
        """Accept a commitment to this object only for a document whose `id` is after a journal position.

        Called before the document is stored. Blocks, may run on any thread, and raises `StorageError`.
        """
        ...


@runtime_checkable
class ParsingDestination(Protocol):
    """A `DocumentDestination` that parses the documents it sends."""

    def set_parsers(self, types: Mapping[str, DocumentKind]) -> None:
        """Set the parser for each document type. Called once, before `send`."""
        ...


MakeSource: TypeAlias = "Callable[[SourceModel], DocumentSource]"
"""A function that creates a document source from its configuration."""
MakeDestination: TypeAlias = "Callable[[DestinationModel], DocumentDestination]"
"""A function that creates a document destination from its configuration."""


class UplinkIntakes(Protocol):
    """A service that stores the messages of uplinks as documents."""

    def intake_of(self, uplink: str) -> DocumentIntake:
        """Return the intake for an uplink's messages. Raises `StorageError` while a reload replaces it."""
        ...
