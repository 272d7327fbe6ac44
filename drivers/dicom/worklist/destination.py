"""The destination that turns orders into modality worklist entries."""

from __future__ import annotations

import logging
import sqlite3
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from drivers.dicom.config import WorklistKeys
from drivers.dicom.worklist.messages import IRRELEVANT, apply_message, read_message
from drivers.dicom.worklist.orders import EntryReader
from drivers.dicom.worklist.store import Worklist
from drivers.dicom.worklist.tables import Outcome
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.core.contracts.document_transport import OutgoingDocument
from gateway.core.documents.document import DocumentKind
from gateway.core.documents.orders import OrderKind
from gateway.core.errors import LinkError

_log: Final = logging.getLogger("gateway.documents")


class WorklistDestination:
    """A `DocumentDestination` that writes orders to the worklist."""

    def __init__(self, keys: WorklistKeys, time_zone: str | None = None) -> None:
        self._time_zone: Final = time_zone
        self._keys: Final = keys
        self._state = Path()
        self._types: Mapping[str, DocumentKind] = {}
        self._readers: Final[dict[str, EntryReader]] = {}
        self._worklist: Worklist | None = None
        self._thread: Final = DetachedWorker("documents-worklist")
        self._warnings: Final = Counter[str]()

    @property
    def counters(self) -> Mapping[str, int]:
        """The number of messages with each warning. See `CountingTransport.counters`."""
        return {f"messages with {warning}": count for warning, count in self._warnings.items()}

    def set_state_dir(self, state: Path) -> None:
        """Set the state directory that holds the worklist."""
        self._state = state

    def set_parsers(self, types: Mapping[str, DocumentKind]) -> None:
        """Set the document types used to parse orders. See `ParsingDestination.set_parsers`."""
        self._types = types

    async def send(self, document: OutgoingDocument) -> str | None:
        """Apply a document's orders and patient updates to the worklist."""
        kind: object = self._types.get(document.document.type)
        if not isinstance(kind, OrderKind):
            document.on_no_effect(IRRELEVANT)
            return None
        try:
            outcome, warnings = await self._thread.run(lambda: self._apply(document, kind))
        except ValueError as error:
            return str(error)
        except (sqlite3.Error, OSError) as error:
            raise LinkError(f"cannot write the worklist: {error}") from error
        if outcome.no_effect:
            document.on_no_effect(outcome.no_effect)
        elif not outcome.rejection:
            for warning in warnings:
                if warning not in self._warnings:
                    _log.warning(
                        "worklist entry may not suit modalities",
                        extra={"document": document.origin, "reason": warning},
                    )
                self._warnings[warning] += 1
                document.on_response(f"Warning: {warning}")
        return outcome.rejection or None

    def close(self) -> None:
        """Stop the worker thread and close the worklist."""
        self._thread.close(self._close_worklist)

    def _close_worklist(self) -> None:
        if self._worklist is not None:
            self._worklist.close()

    def _apply(self, document: OutgoingDocument, kind: OrderKind) -> tuple[Outcome, Sequence[str]]:
        type_ = document.document.type
        reader = self._readers.get(type_)
        if reader is None:
            reader = self._readers[type_] = EntryReader(
                self._types[type_], self._keys.places, self._time_zone
            )
        message = read_message(document, kind, reader)
        if not message.changes and not message.orders:
            return Outcome(no_effect=IRRELEVANT), ()
        keep_s = self._keys.keep_ns / 1e9
        return apply_message(self._get_worklist(), document, message, keep_s=keep_s), message.warnings

    def _get_worklist(self) -> Worklist:
        if self._worklist is None:
            self._worklist = Worklist(self._state)
        return self._worklist
