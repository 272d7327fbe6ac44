"""The maps of routes at work: which documents they are for, and what is sent of one to a destination."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final

import msgspec

from gateway.aio.cancellation import CancelledAfterStoring
from gateway.aio.threads import Worker
from gateway.config.document_models import DocumentsSpec
from gateway.core.document import Document, DocumentKind, DocumentTooLarge
from gateway.core.document_transport import (
    ConfirmationFollows,
    DocumentDestination,
    OutgoingDocument,
)
from gateway.core.patients import AssignedPatients
from gateway.features.documents.fields import FieldReader
from gateway.features.documents.records import StoredDocument, id_text
from gateway.features.documents.source_zones import SourceZones
from gateway.features.documents.translation import Translation, unfit, written
from gateway.pipeline.plan.documents import document_translator
from gateway.pipeline.translate.document import DocumentTranslator, WrittenMessage


class DocumentTranslations:
    """Those of one configuration after the other."""

    def __init__(self, types: Mapping[str, DocumentKind]) -> None:
        """`types`: who can look into documents."""
        self._types: Final = types
        self._translators: dict[str, DocumentTranslator] = {}
        self._zones = SourceZones({})
        self._worker: Worker | None = None  # until something is translated

    def __bool__(self) -> bool:
        return bool(self._translators)

    def use(self, section: DocumentsSpec, patients: AssignedPatients | None) -> None:
        """The maps that its routes name. `patients`: who knows whose values devices measure."""
        self._zones = SourceZones(section.sources)
        self._translators = {
            name: document_translator(
                one, gateway=section.gateway, site=section.site, patients=patients, systems=section.systems
            )
            for name, one in section.maps.items()
        }

    def warning(self, source: str) -> str:
        """As `SourceZones.warning`."""
        return self._zones.warning(source)

    def unfit(
        self, document: Document, load: Callable[[int], bytes], *, names: Iterable[str] | None = None
    ) -> frozenset[str]:
        """Which of the maps are for other documents. Blocking where the document is in the spool."""
        wanted = self._translators if names is None else names
        return unfit(document, [(name, self._translators[name]) for name in wanted], load)

    def check_size(self, document: Document, load: Callable[[int], bytes], maps: Sequence[str]) -> None:
        """Raise `ValueError` if all of `maps` would refuse the document for its size. May block."""
        translators, reasons = self._translators, []
        for name in dict.fromkeys(maps):
            if name not in translators:  # the document itself is sent
                return
            try:
                translators[name].check_size(document, load)
            except DocumentTooLarge as error:
                reasons.append(f"map {name}: {error}")
            else:
                return
        if reasons:
            raise ValueError(reasons[0])

    async def written(
        self,
        stored: StoredDocument,
        translation: Translation,
        chunks: Callable[[], Iterator[bytes]],
        *,
        needs_topic: bool = True,
    ) -> dict[int, OutgoingDocument]:
        """What is to be sent, by number. `chunks()`: the document. Raises as `translation.written`."""
        if self._worker is None:
            self._worker = Worker("documents-maps")
        return await self._worker.run(
            partial(self._written, stored, translation, self._translators, chunks, needs_topic=needs_topic)
        )

    def close(self) -> None:
        """Once nothing is sent any more."""
        if self._worker is not None:
            self._worker.close()
            self._worker = None

    def _written(
        self,
        stored: StoredDocument,
        translation: Translation,
        translators: Mapping[str, DocumentTranslator],
        chunks: Callable[[], Iterator[bytes]],
        *,
        needs_topic: bool,
    ) -> dict[int, OutgoingDocument]:
        def load(most: int) -> bytes:
            parts, size = [], 0
            for chunk in chunks():
                parts.append(chunk)
                size += len(chunk)
                if most and size >= most:
                    break
            return b"".join(parts)  # unlike other copies, a large join releases the GIL

        zone = self._zones.of(stored.source)
        found = written(stored.document, translation, translators, load, zone, needs_topic=needs_topic)
        return {number: self._outgoing(stored, number, one, chunks) for number, one in found.items()}

    def _outgoing(
        self,
        stored: StoredDocument,
        number: int,
        one: WrittenMessage,
        chunks: Callable[[], Iterator[bytes]],
    ) -> OutgoingDocument:
        document = one.document
        is_itself, label = document is stored.document, stored.label
        if not is_itself:
            data = document.data or b""  # maps write in memory
            chunks = partial(iter, (data,))
            label, _ = FieldReader(self._types.get(document.type), ()).read(document, lambda _most: data)
        came_as = stored.file_name.rpartition(".")[0] or stored.file_name
        return OutgoingDocument(
            id=f"{id_text(stored.position).replace('/', '-')}-{number}",
            origin=f"{id_text(stored.id)}-{number}",
            document=document,
            label=label,
            file_name=stored.file_name if is_itself or not came_as else f"{came_as}.{document.type}",
            may_be_repeated=False,
            chunks=chunks,
            topic=one.topic,
        )


class PartialDelivery:
    """A document of which several parts are sent, one after the other. After an interruption the rest is."""

    def __init__(self, parts: Mapping[int, OutgoingDocument], *, may_be_repeated: bool) -> None:
        """`may_be_repeated`: a crash hid how many of them had arrived."""
        self._waiting: Final = dict(parts)
        self._total: Final = len(parts)
        self._refused: Final[dict[int, tuple[str, OutgoingDocument]]] = {}
        self._tried = set(parts) if may_be_repeated else set[int]()
        self._unconfirmed: Final[dict[int, ConfirmationFollows]] = {}  # of those that wait

    async def send(self, transport: DocumentDestination) -> str | None:
        """As `DocumentDestination.send`, for all of them. The others go on where one is refused."""
        if self.is_tried:  # the queue was held for those that were refused, and somebody has released it
            self._waiting.update((number, part) for number, (_, part) in self._refused.items())
            self._refused.clear()
        for number, part in list(self._waiting.items()):
            if number in self._unconfirmed:
                continue
            may_be_repeated = number in self._tried
            self._tried.add(number)
            try:
                refusal = await transport.send(msgspec.structs.replace(part, may_be_repeated=may_be_repeated))
            except CancelledAfterStoring:
                stored = {number, *(key for key, one in self._unconfirmed.items() if one.is_stored())}
                if self._refused or self._waiting.keys() - stored:  # the document as a whole is not stored
                    raise asyncio.CancelledError from None
                raise
            except ConfirmationFollows as later:
                self._unconfirmed[number] = later
            else:
                self._settle(number, refusal)
        if self._unconfirmed:
            parts = list(self._unconfirmed.values())
            raise ConfirmationFollows(
                self._confirm(), is_stored=lambda: not self._refused and all(one.is_stored() for one in parts)
            )
        return self._refusal()

    async def _confirm(self) -> str | None:
        """Once all confirmations are there; where some fail, these parts are sent again."""
        numbers, answers = list(self._unconfirmed), [one.answer for one in self._unconfirmed.values()]
        self._unconfirmed.clear()
        failures = []
        for number, found in zip(
            numbers, await asyncio.gather(*answers, return_exceptions=True), strict=True
        ):
            if isinstance(found, BaseException):
                failures.append(found)
            else:
                self._settle(number, found)
        if failures:
            raise failures[0]
        return self._refusal()

    def _settle(self, number: int, refusal: str | None) -> None:
        part = self._waiting.pop(number)
        if refusal is not None:
            self._refused[number] = refusal, part

    def _refusal(self) -> str | None:
        if not self._refused:
            return None
        first, _ = next(iter(self._refused.values()))
        return first if self._total == 1 else f"{len(self._refused)} of {self._total} parts: {first}"

    @property
    def unsent(self) -> list[OutgoingDocument]:
        """The parts that have not arrived."""
        return [*self._waiting.values(), *(part for _, part in self._refused.values())]

    @property
    def is_tried(self) -> bool:
        """Whether each part has arrived or was refused."""
        return not self._waiting

    @property
    def left(self) -> tuple[int, ...]:
        """Which have not arrived."""
        return tuple(sorted({*self._waiting, *self._refused}))
