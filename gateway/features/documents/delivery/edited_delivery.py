"""Edits documents on their way to a destination's driver."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

import msgspec

from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.core.contracts.document_transport import (
    ConfirmationFollows,
    DocumentDestination,
    OutgoingDocument,
)
from gateway.core.documents.document import Document
from gateway.core.documents.document_editing import Content
from gateway.features.documents.delivery.stored_steps import StoredSteps
from gateway.features.documents.records import StoredDocument
from gateway.features.documents.route_edits import RouteEdits
from gateway.features.documents.trail import DocumentTrail
from gateway.features.documents.translation import Translation, described
from gateway.pipeline.edit.function_steps import DroppedError
from gateway.pipeline.edit.run import EditOutput, WouldBlockError

_INLINE_BYTES_MAX: Final = 20_000  # a larger document is edited in a thread


class EditedDelivery:
    """Applies the edits for one destination. It has its own thread, so a slow edit delays no other."""

    def __init__(
        self,
        name: str,
        transport: DocumentDestination,
        edits: Callable[[], RouteEdits],
        *,
        steps: StoredSteps,
        on_dropped: Callable[[str], None],
        trail: DocumentTrail,
        results_max: int,
    ) -> None:
        """`edits` returns the edits of the current configuration. `on_dropped` gets the reason of a drop."""
        self._name: Final = name
        self._transport: Final = transport
        self._edits: Final = edits
        self._steps: Final = steps
        self._on_dropped: Final = on_dropped
        self._trail: Final = trail
        self._thread: Final = DetachedWorker("documents-edit")
        self._results_max: Final = results_max
        # by `OutgoingDocument.id`, so that the attempts during an outage do not repeat the work
        self._results: Final[dict[str, tuple[RouteEdits, tuple[Document, Content] | None]]] = {}

    async def send(self, stored: StoredDocument, outgoing: OutgoingDocument) -> str | None:
        """Edit and send a document, like `DocumentDestination.send`. An edit that fails is a rejection."""
        try:
            edited = await self.edited(stored, outgoing)
        except ValueError as error:
            self._trail.note_edit(stored.position, self._name, outgoing.id, None)
            return self.outcome_of(error)
        is_changed = edited.has_edited_input or edited.original_digest not in {"", edited.document.digest}
        self._trail.note_edit(
            stored.position, self._name, outgoing.id, edited.document if is_changed else None
        )
        try:
            rejection = await self._transport.send(edited)
        except ConfirmationFollows:
            self._results.pop(outgoing.id, None)
            raise
        self._results.pop(outgoing.id, None)
        return rejection

    def outcome_of(self, error: ValueError) -> str | None:
        """Return the rejection for an edit or map that has failed, or None if a step dropped the document."""
        if not isinstance(error, DroppedError):
            return str(error)
        self._on_dropped(str(error))
        return None

    async def parts(
        self, stored: StoredDocument, translation: Translation, chunks: Callable[[], Iterator[bytes]]
    ) -> tuple[Translation, dict[str, list[EditOutput]]]:
        """Return a translation without the entries that steps have dropped, and `RouteEdits.parts` of each.

        Raises the same errors as that method.
        """
        edits, document = self._edits(), stored.document
        if not edits.may_edit(self._name, document.type) and not any(
            map(translation.edit_of, translation.maps)
        ):
            return translation, {}
        edit = partial(
            edits.parts,
            self._name,
            document.type,
            Content(document.size_bytes, chunks, document.data),
            source=stored.source,
            fields=stored.fields,
            accepted=translation,
            received_ns=document.received_ns,
            call=partial(self._steps.call, stored),
        )
        edited: dict[str, list[EditOutput]] = {}
        for entry in translation.maps:
            try:
                edited[entry] = await self._thread.run(partial(edit, entry))
            except DroppedError:
                if not edited and entry == translation.maps[-1]:
                    raise
        return msgspec.structs.replace(translation, maps=tuple(edited)), edited

    async def edited(self, stored: StoredDocument, outgoing: OutgoingDocument) -> OutgoingDocument:
        """Return what the driver gets instead of `outgoing`. The output of a map is never edited.

        Raises the same errors as `RouteEdits.edited`.
        """
        edits, document, accepted = self._edits(), outgoing.document, stored.translations.get(self._name)
        if not edits.has_edits(self._name) and not (accepted and accepted.is_edited):
            return outgoing
        if outgoing.original_digest:  # it has been edited as a part
            return outgoing
        if document.digest != stored.document.digest or (accepted and not accepted.has_original):
            return outgoing
        cached_for, result = self._results.get(outgoing.id, (None, None))
        if cached_for is not edits:
            result = await self._apply(edits, stored, outgoing)
            self._results[outgoing.id] = edits, result
            if len(self._results) > self._results_max:
                del self._results[next(iter(self._results))]
        if result is None:
            return outgoing
        return msgspec.structs.replace(
            outgoing,
            document=result[0],
            chunks=partial(_reporting, result[1], outgoing.on_progress),
            file=None,
            original_digest=document.digest,
        )

    def close(self) -> None:
        """Stop the thread, and the processes of steps."""
        self._steps.processes.kill()
        self._thread.close(self._steps.processes.close)

    async def _apply(
        self, edits: RouteEdits, stored: StoredDocument, outgoing: OutgoingDocument
    ) -> tuple[Document, Content] | None:
        original = stored.document

        def apply(*, may_block: bool) -> tuple[Document, Content] | None:
            content = edits.edited(
                self._name,
                original.type,
                Content(original.size_bytes, outgoing.chunks, original.data),
                source=stored.source,
                fields=stored.fields,
                accepted=stored.translations.get(self._name),
                received_ns=original.received_ns,
                may_block=may_block,
                call=partial(self._steps.call, stored),
            )
            if content is None:
                return None
            document = described(content, original)
            return None if document.digest == original.digest else (document, content)

        if original.data is not None and original.size_bytes <= _INLINE_BYTES_MAX:
            try:
                return apply(may_block=False)
            except WouldBlockError:
                pass
        return await self._thread.run(partial(apply, may_block=True))


def _reporting(content: Content, on_progress: Callable[[], None]) -> Iterator[bytes]:
    for chunk in content.chunks():
        yield chunk
        on_progress()
