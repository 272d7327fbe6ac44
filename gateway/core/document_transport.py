"""Sources and destinations of documents: what a driver implements for the section `documents`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, Protocol, TypeAlias, runtime_checkable

import msgspec

from gateway.core.document import Document, DocumentKind
from gateway.core.errors import LinkError, StorageError

if TYPE_CHECKING:  # only named here, as in `driver`
    from gateway.config.document_models import DestinationModel, SourceModel


class HoldQueue(LinkError):
    """For `DocumentDestination.send`: sending again does not help, and a person has to see to it.

    The queue is held with this reason, which has no patients' data, until somebody releases it.
    """


class ConfirmationFollows(Exception):  # no error: the next documents go on
    """For `DocumentDestination.send`: the document is there, and only later it is known whether it stays.

    It waits for that, also hours. After a restart of the gateway it is sent again.
    """

    def __init__(
        self, answer: Awaitable[str | None], *, is_stored: Callable[[], bool] = lambda: False
    ) -> None:
        """`answer` returns and raises what `send` does.

        `is_stored` is called if the gateway stops or reloads first. It returns True if the destination has
        stored the document and has not refused it so far. The document then counts as delivered.
        """
        super().__init__("the confirmation follows")
        self.answer = answer
        self.is_stored = is_stored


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
    ) -> None:
        """Store a document, or with `may_be_several` all documents in these bytes.

        When this returns they are on disk. Acknowledge them, or delete the file, only then. `chunks` may
        block and are read on a thread; `bytes` are all of it. `sender`: who brought them, for the
        audit: an address. `is_repetition_possible`: the sender may repeat them because it missed the
        acknowledgement. `label`: as `DocumentKind.title`, of a source that knows it already. Raises
        `ValueError`, with a text for people, if they will never be accepted, and `StorageError` if the source
        should try again later with all of them.
        """
        ...

    def accept_short(
        self, data: bytes, *, sender: str, label: str, then: Callable[[StorageError | None], None]
    ) -> bool:
        """As `accept`, for a short message that may be repeated, without the cost of a task.

        `then` is called once it is on disk, or with why it will not be. False: nothing was done; `accept` it,
        which may have to wait or says why it cannot be accepted.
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


class AcknowledgementMatch(NamedTuple):
    """A sent document that an acknowledgement may refer to."""

    is_same_host: bool  # the acknowledgement came from the destination's address
    is_open: bool  # the document still waits for it
    apply: Callable[[], None]


@runtime_checkable
class AcknowledgedAtSource(Protocol):
    """A `DocumentDestination` whose receiver may send its acknowledgements to a source."""

    def match_acknowledgement(self, data: bytes, *, sender: str) -> AcknowledgementMatch | None:
        """Return the document that `data` may acknowledge, if any. This does not change anything."""
        ...


class ArchivedDocument(msgspec.Struct, frozen=True, kw_only=True):
    """A document that is still there."""

    id: str  # as people type it
    fields: Mapping[str, str]  # texts at the places that its type keeps: see `IndexedKind`


@runtime_checkable
class DocumentArchive(Protocol):
    """A `DocumentIntake` that also gives documents back. Its methods block, for any thread."""

    def archived(self, *, after: str) -> Iterator[ArchivedDocument]:
        """Those of its type behind a document, oldest first; `after` empty: all. Raises `StorageError`."""
        ...

    def content(self, document: str, *, by: str = "") -> Iterator[bytes]:
        """Its bytes. `by`: who gets them, for the audit. Raises `StorageError` where it is gone."""
        ...

    def searched(self, places: Sequence[str], *, by: str) -> None:
        """For the audit: somebody looked for text at these places."""
        ...


@runtime_checkable
class AccessAudit(Protocol):
    """A `DocumentIntake` that writes down who looks at what, before anybody sees it."""

    async def accessed(
        self, did: str, *, by: str, resources: Sequence[str] = (), places: Sequence[str] = ()
    ) -> None:
        """On disk when this returns. Raises `StorageError`: then it must not be shown.

        `did`: read, search, create or update. `resources`: names without a patient's data. `places`: by what
        was searched.
        """
        ...


class OutgoingDocument(msgspec.Struct, frozen=True, kw_only=True):
    """One document for one destination."""

    id: str  # stays the same if the document is sent again after a lost acknowledgement
    origin: str = ""  # also if somebody has it sent again later
    document: Document
    label: str  # what it is, without patients' data
    file_name: str  # name of the file as which it came; may contain a patient's name
    topic: bytes = b""  # as the map says that wrote it
    may_be_repeated: bool  # the destination may have it already
    chunks: Callable[[], Iterator[bytes]]  # its bytes; blocks, and raises `StorageError`
    file: Path | None = None  # has just these bytes, as stored: to be read or linked, never changed


class DocumentSource(Protocol):
    """Receives documents. It opens nothing before `run`."""

    @property
    def trouble(self) -> str:
        """Why no documents can arrive now, without patients' data; empty while they can."""
        ...

    async def run(self, intake: DocumentIntake) -> None:
        """Work until cancelled. After an exception, which is logged, only this source is started again."""
        ...

    def close(self) -> None:
        """Called when it will not run again."""
        ...


@runtime_checkable
class CountingTransport(Protocol):
    """A `DocumentSource` or `DocumentDestination` that counts what may need attention, for the status."""

    @property
    def counters(self) -> Mapping[str, int]:
        """Since the start: what, in words for people → how often."""
        ...


@runtime_checkable
class RefusingSource(Protocol):
    """A `DocumentSource` that refuses documents itself, before its intake sees them."""

    @property
    def refused(self) -> int:
        """How many since the start."""
        ...


@runtime_checkable
class KeepsRefusals(Protocol):
    """A `DocumentDestination` that keeps what the other system said when it refused a document."""

    def refusals(self, document: str) -> Sequence[str]:
        """Texts for who may look at the document: they may quote it. `document`: as people type its id.

        Blocks. Raises `OSError`.
        """
        ...


class DocumentDestination(Protocol):
    """Sends documents, one at a time."""

    async def send(self, document: OutgoingDocument) -> str | None:
        """Return None once the document has arrived, or the reason if the destination refuses it for good.

        The reason contains no patients' data. Raise `LinkError`, `RemoteProtocolError` or `TimeoutError` to
        have the document sent again later.
        """
        ...

    def close(self) -> None:
        """Called when nothing more will be sent."""
        ...


OrderKeys: TypeAlias = frozenset[Hashable]


@runtime_checkable
class OrdersDocuments(Protocol):
    """A `DocumentDestination` that gets several documents at once, some of which must stay in order."""

    async def order_keys(self, document: OutgoingDocument) -> OrderKeys:
        """Return what the document is about. Raises `StorageError`.

        It is sent only after all earlier documents with one of these keys are delivered or set aside.
        """
        ...


@runtime_checkable
class LooksIntoDocuments(Protocol):
    """A `DocumentDestination` that reads what it gets."""

    def read_with(self, types: Mapping[str, DocumentKind]) -> None:
        """Type of documents → who reads them. Called once, before `send`."""
        ...


MakeSource: TypeAlias = "Callable[[SourceModel], DocumentSource]"
MakeDestination: TypeAlias = "Callable[[DestinationModel], DocumentDestination]"


class UplinkIntakes(Protocol):
    """A service that stores the messages of uplinks as documents."""

    def intake_of(self, uplink: str) -> DocumentIntake:
        """Return the intake for an uplink's messages. Raises `StorageError` while a reload replaces it."""
        ...
