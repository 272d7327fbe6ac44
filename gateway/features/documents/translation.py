"""Translates a document with maps into the messages that are sent to a destination instead of it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final

import msgspec

from gateway.core.document import DOCUMENT_BYTES_MAX, AttachingKind, Document, HeadedKind
from gateway.core.errors import StorageError
from gateway.core.poison import isolated
from gateway.pipeline.translate.document import DocumentTranslator, WrittenMessage
from gateway.pipeline.translate.document_zone import NO_ZONE, SourceZone

NO_MAP: Final = ""  # the map name that stands for the unmodified document


class Translation(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The maps to apply to one document for one destination."""

    maps: tuple[str, ...]  # map names, or `NO_MAP`; empty if no route leads to the destination
    parts: tuple[int, ...] = ()  # numbers, from 1, of the output parts still to be sent; empty for all

    @property
    def is_needed(self) -> bool:
        """Whether anything other than the unmodified document is sent."""
        return self.maps != (NO_MAP,)


def translate_document(
    document: Document,
    translation: Translation,
    translators: Mapping[str, DocumentTranslator],
    load: Callable[[int], bytes],
    zone: SourceZone = NO_ZONE,
    *,
    needs_topic: bool = True,
) -> dict[int, WrittenMessage]:
    """Translate a document and return the messages to send, by part number.

    The unmodified document has no topic.

    `load(n)` returns at least the first n bytes of the document, or all of them if n is 0; it may block. For
    `zone` and `needs_topic`, see `DocumentTranslator.forward`.

    Raises `ValueError` if the document cannot be translated. The message is for users and contains no
    document content.
    """
    if not translation.maps:
        raise ValueError("no route sends this document to this destination")
    messages: list[WrittenMessage] = []
    for name in translation.maps:
        if name == NO_MAP:
            messages.append(WrittenMessage(b"", document))
            continue
        translator = translators.get(name)
        if translator is None:
            raise ValueError(f"map {name}: no longer used by any route")
        try:
            with isolated(ValueError, StorageError, OSError):
                readable = _with_data(document, translator, load)
                messages += translator.forward(readable, zone, needs_topic=needs_topic)
        except ValueError as error:
            raise ValueError(f"map {name}: {error}") from None
    if not messages:
        raise ValueError(f"map {', '.join(translation.maps)}: produced no output for this document")
    numbered = dict(enumerate(messages, 1))
    if not set(translation.parts) <= numbered.keys():  # the map now produces fewer parts than before
        return numbered
    return {number: numbered[number] for number in translation.parts or numbered}


def inapplicable_maps(
    document: Document, translators: Iterable[tuple[str, DocumentTranslator]], load: Callable[[int], bytes]
) -> frozenset[str]:
    """Return the names of the maps that do not apply to the document. `load` is as for `translate_document`.

    A map that fails is not included, so that its error is reported when the document is sent.
    """
    return frozenset(name for name, translator in translators if not _may_apply(translator, document, load))


def _may_apply(translator: DocumentTranslator, document: Document, load: Callable[[int], bytes]) -> bool:
    if translator.spec.type != document.type:
        return False
    head_bytes = _head_bytes(translator)
    kind: object = translator.kind
    is_long = document.size_bytes > DOCUMENT_BYTES_MAX and not head_bytes
    if is_long and not isinstance(kind, AttachingKind):
        return True
    try:
        with isolated(ValueError, StorageError, OSError):
            data = load(head_bytes)
            if is_long and isinstance(kind, AttachingKind):
                data = kind.without_attachments(data)
            return translator.applies_to(data)
    except ValueError:
        return True


def _head_bytes(translator: DocumentTranslator) -> int:
    """Return how many leading bytes of a document the translator needs, or 0 for all."""
    kind: object = translator.kind
    return kind.head_bytes if isinstance(kind, HeadedKind) else 0


def _with_data(document: Document, translator: DocumentTranslator, load: Callable[[int], bytes]) -> Document:
    """Return the document with its bytes loaded, or only its leading bytes if those are enough."""
    head_bytes = _head_bytes(translator)
    if document.data is not None or (document.size_bytes > translator.bytes_max and not head_bytes):
        return document
    data = load(head_bytes)
    return msgspec.structs.replace(document, data=data, size_bytes=len(data))
