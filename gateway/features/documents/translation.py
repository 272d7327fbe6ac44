"""What is sent to a destination instead of a document: what maps write of it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final

import msgspec

from gateway.core.document import DOCUMENT_BYTES_MAX, AttachingKind, Document, HeadedKind
from gateway.core.errors import StorageError
from gateway.core.poison import isolated
from gateway.pipeline.translate.document import DocumentTranslator, WrittenMessage
from gateway.pipeline.translate.document_zone import NO_ZONE, SourceZone

AS_IT_IS: Final = ""  # among the names of maps: the document itself


class Translation(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Of one document, for one destination."""

    maps: tuple[str, ...]  # by name, `AS_IT_IS` for the document itself; empty: no route takes it there
    parts: tuple[int, ...] = ()  # of what they write, counted from 1: those still to be sent; empty: all

    @property
    def is_needed(self) -> bool:
        """Whether something else than the document itself is sent."""
        return self.maps != (AS_IT_IS,)


def written(
    document: Document,
    translation: Translation,
    translators: Mapping[str, DocumentTranslator],
    load: Callable[[int], bytes],
    zone: SourceZone = NO_ZONE,
    *,
    needs_topic: bool = True,
) -> dict[int, WrittenMessage]:
    """What is to be sent, by number; the document itself has no topic.

    `load(most)`: its bytes, or at least the first `most` of them where that is not 0; may block.
    `zone` and `needs_topic`: see `DocumentTranslator.forward`.

    Raises `ValueError`, for people, with nothing of the document in it, where it cannot be translated.
    """
    if not translation.maps:
        raise ValueError("no route takes it there")
    found: list[WrittenMessage] = []
    for name in translation.maps:
        if name == AS_IT_IS:
            found.append(WrittenMessage(b"", document))
            continue
        translator = translators.get(name)
        if translator is None:
            raise ValueError(f"map {name}: no route names it any more")
        try:
            with isolated(ValueError, StorageError, OSError):
                readable = _readable(document, translator, load)
                found += translator.forward(readable, zone, needs_topic=needs_topic)
        except ValueError as error:
            raise ValueError(f"map {name}: {error}") from None
    if not found:
        raise ValueError(f"map {', '.join(translation.maps)}: writes nothing of it")
    numbered = dict(enumerate(found, 1))
    if not set(translation.parts) <= numbered.keys():  # the map writes less than it did
        return numbered
    return {number: numbered[number] for number in translation.parts or numbered}


def unfit(
    document: Document, translators: Iterable[tuple[str, DocumentTranslator]], load: Callable[[int], bytes]
) -> frozenset[str]:
    """Names of the maps that are for other documents. `load` as for `written`.

    A map that fails is not among them: the reason is given where the document was to be sent.
    """
    return frozenset(name for name, one in translators if not _may_fit(one, document, load))


def _may_fit(translator: DocumentTranslator, document: Document, load: Callable[[int], bytes]) -> bool:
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
            return translator.takes(data)
    except ValueError:
        return True


def _head_bytes(translator: DocumentTranslator) -> int:
    """How much of a document it needs; 0: all."""
    kind: object = translator.kind
    return kind.head_bytes if isinstance(kind, HeadedKind) else 0


def _readable(document: Document, translator: DocumentTranslator, load: Callable[[int], bytes]) -> Document:
    """With its bytes, or with the first ones where they are enough."""
    head_bytes = _head_bytes(translator)
    if document.data is not None or (document.size_bytes > translator.bytes_max and not head_bytes):
        return document
    data = load(head_bytes)
    return msgspec.structs.replace(document, data=data, size_bytes=len(data))
