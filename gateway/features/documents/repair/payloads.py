"""The request and response bodies of the repair routes. They contain patient data."""

from __future__ import annotations

from typing import Annotated, Final, TypeAlias

import msgspec

from gateway.api.query import WHY_CHARACTERS_MAX
from gateway.features.documents.api import DocumentView, FieldChange
from gateway.features.documents.storage.search import State

# Limit (Documents): Fields that one correction sets, or removes.
# Beyond: The request is rejected.
CORRECTED_FIELDS_MAX: Final = 100

FieldPath: TypeAlias = Annotated[str, msgspec.Meta(max_length=200)]


class StudyView(msgspec.Struct, frozen=True, kw_only=True):
    """The images of one patient's study that match a search."""

    images: int
    copies: int  # corrected copies among the documents
    size_bytes: int
    outcomes: dict[str, dict[State, int]]  # the number of documents, by destination and outcome


class StudyReplay(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A request to resend a study. Routes and later versions are checked for each image."""

    destination: Annotated[str, msgspec.Meta(max_length=200)] = ""
    send: bool = False  # if false, only the decisions are returned
    why: Annotated[str, msgspec.Meta(max_length=WHY_CHARACTERS_MAX)] = ""


class FoundDocuments(msgspec.Struct, frozen=True, kw_only=True):
    """A page of search results, newest first."""

    documents: tuple[DocumentView, ...] = ()
    patients: dict[str, tuple[str, ...]] = {}  # by document ID: the name and number that the document states
    studies: dict[str, StudyView] = {}  # if requested: by the ID of the document that represents each
    next: str | None = None  # the `before` value for the next page; null on the last page
    unreadable: int = 0  # stored documents whose patient cannot be read
    # Not null while the index is being built: the documents indexed so far. Repeat the request.
    indexing: int | None = None


class ReceiverResponse(msgspec.Struct, frozen=True, kw_only=True):
    """One response of a receiver."""

    destination: str
    time: str | None  # null if the driver stored it without one
    text: str


class SentAcknowledgement(msgspec.Struct, frozen=True, kw_only=True):
    """The gateway's response to the sender of a document."""

    time: str
    text: str  # empty if none was due


class ReceiverResponses(msgspec.Struct, frozen=True, kw_only=True):
    """The responses to a document, oldest first."""

    responses: tuple[ReceiverResponse, ...]
    left_out: int = 0  # number of older responses
    acknowledgement: SentAcknowledgement | None = None  # null if none is stored


class RejectedMessage(msgspec.Struct, frozen=True, kw_only=True):
    """A message that a source has rejected."""

    source: str
    time: str
    sender: str
    reason: str
    size_bytes: int
    text: str  # empty if the message was not read
    is_truncated: bool
    acknowledgement: str  # empty if none was sent


class RejectedMessages(msgspec.Struct, frozen=True, kw_only=True):
    """The latest messages that the sources have rejected, newest first."""

    messages: tuple[RejectedMessage, ...]


class Correction(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The changes for a copy of a document. Paths are written as in edits; `set` applies before `remove`."""

    destination: Annotated[str, msgspec.Meta(max_length=200)] = ""
    set: Annotated[dict[FieldPath, str], msgspec.Meta(max_length=CORRECTED_FIELDS_MAX)] = {}
    remove: Annotated[tuple[FieldPath, ...], msgspec.Meta(max_length=CORRECTED_FIELDS_MAX)] = ()
    replaces: Annotated[str, msgspec.Meta(max_length=200)] = ""  # confirms `CorrectionResult.replaces`
    study: bool = False  # correct all images of the document's study
    send: bool = False  # if false, only the difference is returned
    why: Annotated[str, msgspec.Meta(max_length=WHY_CHARACTERS_MAX)] = ""


class CorrectionResult(msgspec.Struct, frozen=True, kw_only=True):
    """The difference between a document and its copy, and the outcome if the copy was to be sent."""

    changes: tuple[FieldChange, ...]
    left_out: int = 0  # number of further changes
    warnings: tuple[str, ...] = ()
    replaces: str = ""  # the ID of a newer copy for the destination, whose changes this one lacks
    copy: str | None = None  # the ID of the stored copy; for a study, of the last one
    is_queued: bool = False
    done: str = ""  # a description of the outcome
