"""Documents as records of a journal.

A document is a batch of one row, so cursors, recovery and retention are those of values. Its stream names the
destinations: one record serves all of them, and each reads only its own.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Final

import msgspec

from gateway.core.batch import Batch
from gateway.core.document import Document
from gateway.core.errors import ConfigError
from gateway.core.point import Layout, Point, Priority, ValueType
from gateway.core.quality import CLOCK_NOT_SYNCHRONISED, GOOD, UNCERTAIN
from gateway.disk.record import Position
from gateway.features.documents.translation import Translation
from gateway.pipeline.journal.reader import Record

LANE: Final = Priority.NORMAL  # of the documents' own journal, which has no other
NOWHERE: Final = "(no destination)"  # the stream of what is only kept
REFUSED: Final = " (refused)"  # behind a destination's name: the queue of what it refused
TAKEN_OVER: Final = "taken over from another journal"  # the note of such a copy
_SEPARATOR: Final = ", "
_NOT_TO: Final = "not routed to: "

_COLUMNS: Final = {
    "type": ValueType.STRING,
    "label": ValueType.STRING,
    "source": ValueType.STRING,
    "file": ValueType.STRING,
    "origin": ValueType.STRING,
    "fields": ValueType.STRING,
    "digest": ValueType.STRING,
    "size": ValueType.INT,
    "note": ValueType.STRING,
    "data": ValueType.BYTES,
    "translations": ValueType.STRING,
}
_NEEDED: Final = _COLUMNS.keys() - {"translations"}  # which older records do not have
LAYOUT: Final = Layout(
    device="documents",
    scan="",
    points=[Point(device="documents", tag=tag, type=type_) for tag, type_ in _COLUMNS.items()],
)


class StoredDocument(msgspec.Struct, frozen=True, kw_only=True):
    """A document with what the journal knows of it."""

    position: Position  # (epoch, number): what people call it by
    document: Document
    label: str = ""  # what it is, in words that may be shown: `ADT^A01 from LAB`, never a patient's data
    source: str = ""  # where it came from, as configured
    file_name: str = ""  # where it came as a file; may be a patient's name
    origin: Position | None = None  # where it was stored first, if this one was sent again or put aside
    fields: dict[str, str] = {}  # what it was routed by; may be a patient's data
    destinations: tuple[str, ...] = ()
    note: str = ""  # why it is where it is: what the destination said when it refused it
    translations: Mapping[str, Translation] = {}  # by destination, where something else is sent

    @property
    def id(self) -> Position:
        """What people call it by, however often it is sent."""
        return self.origin or self.position

    def __repr__(self) -> str:
        """Without its fields: they are never logged, as the document itself."""
        return f"StoredDocument({self.position[0]}/{self.position[1]}, {self.document!r}, {self.label!r})"


def id_text(position: Position) -> str:
    """`1766512345/41`, as people type it."""
    return f"{position[0]}/{position[1]}"


def id_of(text: str) -> Position:
    """The way back. Raises `ValueError`, for people."""
    epoch, slash, number = text.partition("/")
    if not (slash and text.isascii() and epoch.isdigit() and number.isdigit() and len(text) < 40):
        raise ValueError(f"found {text!r}, expected the id of a document, such as 1766512345/41")
    return int(epoch), int(number)


def check_name(destination: str) -> str:
    """The name of a destination as it is stored. Raises `ConfigError`."""
    if not destination.strip() or not destination.isprintable() or set(destination) & set(",()"):
        raise ConfigError(
            f"destination {destination!r}: expected a name without commas, brackets and control characters"
        )
    return destination


def stream_of(destinations: Iterable[str]) -> str:
    """The stream of what goes to all of these."""
    return _SEPARATOR.join(sorted(set(destinations))) or NOWHERE


def destinations_of(stream: str) -> tuple[str, ...]:
    """The way back."""
    return () if stream == NOWHERE else tuple(stream.split(_SEPARATOR))


def exclusion_note(destinations: Collection[str]) -> str:
    """Return the note for a document that must not be routed to these destinations."""
    return _NOT_TO + stream_of(destinations) if destinations else ""


def excluded_by(note: str) -> tuple[str, ...]:
    """Return the destinations that `exclusion_note` was given."""
    return destinations_of(note.removeprefix(_NOT_TO)) if note.startswith(_NOT_TO) else ()


def to_batch(
    *,
    stored: StoredDocument,
    monotonic_ns: int,
    is_clock_synchronised: bool,
) -> Batch:
    """A document as the journal takes it."""
    document, position = stored.document, stored.position
    return Batch(
        layout=LAYOUT,
        values=(
            document.type,
            stored.label,
            stored.source,
            stored.file_name,
            "" if stored.origin is None else id_text(stored.origin),
            msgspec.json.encode(stored.fields).decode() if stored.fields else "",
            document.digest,
            document.size_bytes,
            stored.note,
            document.data,
            msgspec.json.encode(stored.translations).decode() if stored.translations else "",
        ),
        received_ns=document.received_ns,
        monotonic_ns=monotonic_ns,
        time_quality=GOOD if is_clock_synchronised else UNCERTAIN | CLOCK_NOT_SYNCHRONISED,
        epoch=position[0],
        seq=position[1],
    )


def from_record(record: Record) -> StoredDocument:
    """The way back. Raises `ValueError` where the record is no document."""
    batch = record.batch
    index = batch.layout.index
    if batch.layout.device != LAYOUT.device or (index is not LAYOUT.index and not index.keys() >= _NEEDED):
        raise ValueError("found a record of values, expected a document")
    said = dict(zip(index, batch.values, strict=True))
    data, digest = said["data"], str(said["digest"])
    translations = str(said.get("translations") or "")
    received_ns = batch.received_ns if batch.dated_ns is None else batch.dated_ns
    return StoredDocument(
        position=record.position,
        document=Document(
            type=str(said["type"]),
            digest=digest,
            size_bytes=size if isinstance(size := said["size"], int) else 0,
            data=data if isinstance(data, bytes) else None,
            spool="" if isinstance(data, bytes) else digest,
            received_ns=received_ns,
        ),
        label=str(said["label"]),
        source=str(said["source"]),
        file_name=str(said["file"]),
        origin=id_of(str(said["origin"])) if said["origin"] else None,
        fields=msgspec.json.decode(str(said["fields"]), type=dict[str, str]) if said["fields"] else {},
        destinations=destinations_of(record.stream),
        note=str(said["note"]),
        translations=msgspec.json.decode(translations, type=dict[str, Translation]) if translations else {},
    )
