"""The destination that turns orders into modality worklist entries."""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from drivers.dicom.config import WorklistKeys
from drivers.dicom.worklist.orders import Entry, EntryReader, merge_steps
from drivers.dicom.worklist.store import Message, Worklist
from gateway.aio.detached_worker import DetachedWorker
from gateway.core.document import DocumentKind
from gateway.core.document_transport import OutgoingDocument
from gateway.core.errors import LinkError
from gateway.core.orders import OrderControl, OrderKind
from gateway.core.patients import AdmissionKind, Event


class WorklistDestination:
    """A `DocumentDestination` that writes orders to the worklist."""

    def __init__(self, keys: WorklistKeys) -> None:
        self._keys: Final = keys
        self._state = Path()
        self._types: Mapping[str, DocumentKind] = {}
        self._readers: Final[dict[str, EntryReader]] = {}
        self._worklist: Worklist | None = None
        self._thread: Final = DetachedWorker("documents-worklist")

    def set_state_dir(self, state: Path) -> None:
        """Set the state directory that holds the worklist."""
        self._state = state

    def set_parsers(self, types: Mapping[str, DocumentKind]) -> None:
        """Set the document types used to parse orders. See `ParsingDestination.set_parsers`."""
        self._types = types

    async def send(self, document: OutgoingDocument) -> str | None:
        """Apply a document's orders and patient updates to the worklist. Other documents are ignored."""
        kind: object = self._types.get(document.document.type)
        if not isinstance(kind, OrderKind):
            return None
        try:
            await self._thread.run(lambda: self._apply(document, kind))
        except ValueError as error:
            return str(error)
        except (sqlite3.Error, OSError) as error:
            raise LinkError(f"cannot write the worklist: {error}") from error
        return None

    def close(self) -> None:
        """Stop the worker thread and close the worklist."""
        self._thread.close()
        if self._worklist is not None:
            self._worklist.close()

    def _apply(self, document: OutgoingDocument, kind: OrderKind) -> None:
        type_ = document.document.type
        reader = self._readers.get(type_)
        if reader is None:
            reader = self._readers[type_] = EntryReader(self._types[type_], self._keys.places)
        entered: dict[str, tuple[OrderControl, list[Entry]]] = {}
        data = b"".join(document.chunks())
        position, keep_s = _position(document.id), self._keys.keep_ns / 1e9
        if isinstance(kind, AdmissionKind):
            for admission in kind.admissions(data):
                if admission.event in {Event.CHANGES, Event.IS_MERGED}:
                    patient = reader.read_patient(admission.part)
                    number = patient["PatientID"] if admission.old is None else admission.old.number
                    self._get_worklist().rename(
                        Message(f"patient {number}", position, keep_s), number, patient
                    )
        for step in kind.orders(data):
            _, entries = entered.setdefault(step.order, (step.control, []))
            if step.control in {OrderControl.ENTER, OrderControl.CHANGE}:
                entries.append(reader.read(step.part))
        for order, (control, entries) in entered.items():
            message = Message(order, position, keep_s)
            if entries:
                self._get_worklist().enter(
                    message, merge_steps(entries), is_new=control is OrderControl.ENTER
                )
            else:
                self._get_worklist().end(message, is_completed=control is OrderControl.COMPLETE)

    def _get_worklist(self) -> Worklist:
        if self._worklist is None:
            self._worklist = Worklist(self._state)
        return self._worklist


def _position(document: str) -> tuple[int, int]:
    """Return a sort key for a document ID that increases with arrival order, even across restarts."""
    epoch, number, *_ = map(int, re.findall(r"\d+", document))
    return epoch, number
