"""Applies the edits of a destination's routes, so that the gate compares what the receiver sees."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Final

from gateway.aio.plugin_calls.protocol import CallOutcome, Reply
from gateway.config.plugin_files.names import PluginFunction
from gateway.core.documents.document_editing import Content
from gateway.features.documents.records import StoredDocument
from gateway.features.documents.resending.routing import ResendRules
from gateway.features.documents.storage.store import DocumentStore
from gateway.features.documents.translation import EDITED, Translation, translate_document
from gateway.pipeline.edit.run import EditOutput


class EditedDocuments:
    """The edited documents of one destination. Methods block, and raise as `RouteEdits.edited` does."""

    def __init__(self, rules: ResendRules, store: DocumentStore, name: str) -> None:
        self._rules: Final = rules
        self._store: Final = store
        self._name: Final = name

    def may_edit(self, type_: str) -> bool:
        """Return whether a route to the destination edits documents of a type."""
        return self._rules.edits is not None and self._rules.edits.may_edit(self._name, type_)

    def contents(self, stored: StoredDocument) -> Iterator[Content]:
        """Yield what the receiver or a map gets instead of a document, except for extracted files."""
        edits, name, document = self._rules.edits, self._name, stored.document
        if edits is None or not edits.may_edit(name, document.type):
            return
        translation = self._rules.route(self._store, stored).get(name) or stored.translations.get(name)
        if translation is None:
            return
        for entry in translation.maps:
            if parts := self._parts(stored, translation, entry):
                yield from (part.content for part in parts if not part.suffix)
            elif entry == EDITED:
                content = edits.edited(
                    name,
                    document.type,
                    self._content(stored),
                    source=stored.source,
                    fields=stored.fields,
                    accepted=translation,
                    received_ns=document.received_ns,
                    call=partial(self._stored_reply, stored),
                )
                if content is not None:
                    yield content

    def undelivered(self, stored: StoredDocument) -> Iterator[Content]:
        """Yield the parts that a retry of a split document sends, or nothing if it has a map."""
        translation = stored.translations.get(self._name)
        if translation is None or translation.has_map:
            return
        load, edit = (
            partial(self._store.spool.read, stored.document),
            partial(self._parts, stored, translation),
        )
        for output in translate_document(stored.document, translation, {}, load, edit=edit).values():
            if output.edited is not None and not output.edited.suffix:
                yield output.edited.content

    def _parts(self, stored: StoredDocument, translation: Translation, entry: str) -> list[EditOutput]:
        if self._rules.edits is None:
            return []
        return self._rules.edits.parts(
            self._name,
            stored.document.type,
            self._content(stored),
            entry,
            source=stored.source,
            fields=stored.fields,
            accepted=translation,
            received_ns=stored.document.received_ns,
            call=partial(self._stored_reply, stored),
        )

    def _stored_reply(self, stored: StoredDocument, function: PluginFunction, data: bytes) -> Reply:
        """Implement `CallStep` without calling the function, which may have effects or hang."""
        result = self._store.step_results.find(stored, self._name, function, data)
        return Reply(CallOutcome.RETURNED, data) if result is None else result[1]

    def _content(self, stored: StoredDocument) -> Content:
        document = stored.document
        return Content(document.size_bytes, partial(self._store.spool.chunks, document), document.data)
