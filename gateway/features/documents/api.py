"""The payloads of the documents API, and the interfaces through which its routes reach the service."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Final, Literal, Protocol, TypeAlias

import msgspec

from gateway.core.documents.document import ShownPart
from gateway.core.errors import GatewayError
from gateway.disk.record import Position
from gateway.features.documents.storage.decisions import NO_OVERRIDES, Decision, Overrides
from gateway.features.documents.storage.search import DocumentQuery, State

if TYPE_CHECKING:
    from gateway.features.documents.requests import DocumentRequests

PATH: Final = "/v1/documents"
LIST: Final = f"{PATH}/list"
CONTENT: Final = f"{PATH}/content"
PREVIEW: Final = f"{PATH}/preview"
LIST_LIMIT_MAX: Final = 10_000
LIST_LIMIT_DEFAULT: Final = 100
DocumentAction: TypeAlias = Literal[
    "hold",
    "release",
    "aside",
    "replay",
    "retry",
    "delete",
    "forget",
    "catch-up",
    "dismiss",
    "dismiss-expired",
]
QueueState: TypeAlias = Literal["ok", "held", "waiting", "removed"]
"""State of a queue.

`waiting`: the destination is not accepting documents. `removed`: it is no longer configured.
"""
PreviewOutcome: TypeAlias = Literal[
    "edited", "unchanged", "original", "mapped", "dropped", "waiting", "failed"
]
"""The form in which a destination receives a document, or why it does not.

`unchanged`: its route has an edit, which changes no byte. `original`: its route has no edit.
"""


class DocumentSourceView(msgspec.Struct, frozen=True, kw_only=True):
    """Status of a document source."""

    name: str
    driver: str
    type: str = ""  # the type of its documents
    accepted_total: int = 0
    refused_total: int = 0  # inputs rejected as invalid documents
    trouble: str = ""  # error that prevents documents from arriving
    warning: str = ""  # data that maps missed since the last start or reload, such as a time zone
    counters: Mapping[str, int] = {}  # driver-specific counters, by description


class DocumentQueueView(msgspec.Struct, frozen=True, kw_only=True):
    """Status of a destination and its queue."""

    name: str
    driver: str = ""  # empty if the destination is no longer configured
    state: QueueState
    reason: str = ""  # why the queue is stalled
    waiting: int = 0
    waiting_bytes: int = 0
    oldest_s: float | None = None  # age of the oldest waiting document
    refused: int = 0  # dead-lettered documents, kept until they are retried or deleted
    delivered_total: int = 0
    lost_total: int = 0  # stored documents that were later found damaged or missing
    is_optional: bool = False  # whether the other destinations continue while its queue is full
    missed: int = 0  # stored documents that did not fit into its queue, until they are sent or dismissed
    missed_expired: int = 0  # missed documents that are no longer stored, until they are dismissed
    counters: Mapping[str, int] = {}  # driver-specific counters, by description
    # on `/api/v1`, by action: the If-Match with which it is rejected if the queue changes meanwhile
    versions: Mapping[str, str] | msgspec.UnsetType = msgspec.UNSET

    def missed_warnings(self) -> Iterator[str]:
        """Yield the warnings about the documents that the destination has missed."""
        name = self.name
        if self.missed:
            target = f"NEW_NAME --missed-by {name}" if self.state == "removed" else name
            yield (
                f"{self.missed} missed by {name} while its queue was full: send them with `gateway documents "
                f"catch-up {target}`"
            )
        if self.missed_expired:
            yield (
                f"{self.missed_expired} missed by {name} and no longer stored: find them with `gateway "
                f"documents log`, have them resent, then run `gateway documents dismiss {name} --expired`"
            )


class DocumentsView(msgspec.Struct, frozen=True, kw_only=True):
    """The response to `GET /v1/documents`."""

    sources: tuple[DocumentSourceView, ...] = ()
    destinations: tuple[DocumentQueueView, ...] = ()
    unrouted_total: int = 0  # documents that were accepted but matched no route
    size_bytes: int = 0  # total size of the documents on disk
    limit_bytes: int = 0
    as_of: str | msgspec.UnsetType = (
        msgspec.UNSET
    )  # on `/api/v1`: limits an action to the documents counted here


class OutcomeView(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The delivery outcome of a document at one destination."""

    state: State
    reason: str = ""
    maps: tuple[str, ...] = ()  # maps that produce what is sent; an empty name means the unmodified document
    is_edited: bool = False  # whether the edit of a route applies to what is sent


class DocumentView(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A document's metadata, without its content."""

    id: str
    received: str
    source: str
    type: str
    label: str
    size_bytes: int
    outcomes: dict[str, OutcomeView]  # by destination; empty if no route matched
    corrects: str | None = None  # the ID of the original, if this is a corrected copy
    copies: tuple[str, ...] = ()  # the IDs of its corrected copies


class DocumentList(msgspec.Struct, frozen=True, kw_only=True):
    """The newest documents that match a query, oldest first."""

    documents: tuple[DocumentView, ...]
    left_out: int = 0  # number of older matching documents that were omitted


class DocumentsDone(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a queue action: a one-line description and the number of documents affected."""

    done: str
    documents: int = 0
    decisions: tuple[Decision, ...] = ()  # of `retry` and `replay`: the exceptions, or all in a preview
    remaining: int = 0  # of `catch-up`: missed documents for which it must be repeated


class DocumentRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A request for an action on a destination's queue."""

    action: DocumentAction
    destination: str
    by: str
    why: str = ""
    peer: str = ""  # the client's address
    # selects documents for `replay`; `retry` and `delete` use only its ids
    query: DocumentQuery = DocumentQuery()
    overrides: Overrides = NO_OVERRIDES  # for `retry` and `replay`; selecting by ID overrides everything
    is_preview: bool = False  # for `retry` and `replay`
    as_of: Position | None = None  # `retry`, `delete` and `dismiss` of all leave out later records
    if_match: str = ""  # see `queue_versions`
    warned_of: tuple[str, ...] | None = None  # the IDs that had a warning in the preview, if there was one


class ContentRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A request to read a document's content."""

    id: Position
    reader: str  # the user whose permission is checked
    by: str  # the reader for the audit log, including the authenticated user
    why: str = ""
    peer: str = ""  # the client's address


class DocumentPage(msgspec.Struct, frozen=True, kw_only=True):
    """A page of documents, newest first."""

    documents: tuple[DocumentView, ...]
    next: str | None  # the `before` value for the next page; null on the last page


class DocumentRefusal(msgspec.Struct, frozen=True, kw_only=True):
    """The response with which a destination rejected a document."""

    destination: str
    text: str


class DocumentContent(msgspec.Struct, frozen=True, kw_only=True):
    """A document in readable form, as named fields or as text. Both are empty for a binary document."""

    document: DocumentView
    parts: tuple[ShownPart, ...] = ()
    text: str = ""
    is_cut: bool = False  # whether the content is truncated
    trouble: str = ""  # why the document cannot be formatted according to its type
    refusals: tuple[DocumentRefusal, ...] = ()


class FieldChange(msgspec.Struct, frozen=True, kw_only=True):
    """A field that an edit changes. Null means that the field is absent."""

    path: str
    name: str = ""  # descriptive name if known
    before: str | None
    after: str | None


class EditPreview(msgspec.Struct, frozen=True, kw_only=True):
    """The result of the current routes for one destination."""

    destination: str
    outcome: PreviewOutcome
    reason: str = ""  # why it would not be sent, or why the list of changes is empty
    maps: tuple[str, ...] = ()  # maps whose output is sent
    changes: tuple[FieldChange, ...] = ()
    left_out: int = 0  # number of further changes
    part: str = ""  # describes one of several results for a destination, such as "part 1 of 2"


class DocumentPreview(msgspec.Struct, frozen=True, kw_only=True):
    """The results of the current routes for a document; empty if no route matches."""

    destinations: tuple[EditPreview, ...]


class ContentForbiddenError(GatewayError):
    """The user is not allowed to read the content of documents."""


class DocumentsProvider(Protocol):
    """The part of the `documents` service that the routes use."""

    def status(self) -> DocumentsView:
        """Return the current status of the sources and queues."""
        ...

    def documents_source(self) -> DocumentRequests | None:
        """Return the access to documents, or None while the service is not running."""
        ...
