"""Runs a document destination: translates and edits the documents of its queue, and sends them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Final, TypeAlias

from gateway.config.document_models import PATIENTS, UPLINK, DestinationModel, EndpointSpec
from gateway.core.contracts.document_transport import (
    DocumentDestination,
    ListeningDestination,
    OrderedDestination,
    OrderKeys,
    OutgoingDocument,
    PortStatus,
    RejectionStoringDestination,
)
from gateway.core.errors import LinkError, StorageError
from gateway.disk.record import Position
from gateway.features.documents.api import DocumentRefusal
from gateway.features.documents.delivery.edited_delivery import EditedDelivery
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.delivery.stored_steps import StoredSteps
from gateway.features.documents.records import TAKEN_OVER, StoredDocument, id_text
from gateway.features.documents.repair.reporting import ReportingDestination
from gateway.features.documents.route_translations import DocumentTranslations, PartialDelivery
from gateway.features.documents.storage.parts import NO_PARTS, SentParts
from gateway.features.documents.storage.queue import Delivery
from gateway.features.documents.translation import NO_MAP, Translation
from gateway.pipeline.edit.function_steps import DroppedError, StepError
from gateway.pipeline.plan.plugins import load_destination_factory

Publish: TypeAlias = Callable[[str, bytes, bytes], Awaitable[str | None]]
"""A function that takes (uplink, topic, payload) and returns the result of `UplinkMessages.publish`."""


class UplinkDestination:
    """A `DocumentDestination` that publishes the output of maps through an uplink."""

    def __init__(self, name: str, publish: Publish) -> None:
        self._name: Final = name
        self._publish: Final = publish

    async def send(self, document: OutgoingDocument) -> str | None:
        """Publish the document through the uplink. See `DocumentDestination.send`."""
        return await self._publish(self._name, document.topic, b"".join(document.chunks()))

    def close(self) -> None:
        """Do nothing: the uplink keeps running."""


class AdmissionsDestination:
    """A `DocumentDestination` that updates patient locations from ADT messages."""

    def __init__(self, admit: Callable[[bytes], Awaitable[None]]) -> None:
        self._admit: Final = admit

    async def send(self, document: OutgoingDocument) -> str | None:
        """Apply an ADT message. See `DocumentDestination.send`."""
        try:
            await self._admit(b"".join(document.chunks()))
        except ValueError as error:
            return str(error)
        except StorageError as error:
            raise LinkError(str(error)) from error
        return None

    def close(self) -> None:
        """Do nothing: the patient locations are kept."""


class RunningDestination:
    """A running destination: its driver, and the delivery of its queue."""

    def __init__(
        self,
        spec: EndpointSpec[DestinationModel],
        service: DocumentService,
        translations: DocumentTranslations,
        publish: Publish,
        admit: Callable[[bytes], Awaitable[None]],
    ) -> None:
        """`publish` is used if the destination is an uplink. `admit` processes an ADT message."""
        self._translations: Final = translations
        self.activity = 0  # changes while a large document is edited or sent
        self._partial: dict[Position, PartialDelivery] = {}  # progress of the documents in flight
        self._failed_steps: Final[dict[Position, str]] = {}  # from `_order_keys` until `_send`
        self.spec: Final = spec
        self.transport: Final[DocumentDestination] = (
            UplinkDestination(spec.name, publish)
            if spec.driver == UPLINK
            else AdmissionsDestination(admit)
            if spec.driver == PATIENTS
            else load_destination_factory(spec.driver)(spec.model)
        )
        transport: object = self.transport
        self._listening: Final = transport if isinstance(transport, ListeningDestination) else None
        self._service: Final = service
        self._reporting: Final = ReportingDestination(spec.name, self.transport, service)
        self._editing: Final = EditedDelivery(
            spec.name,
            self._reporting,
            lambda: translations.edits,
            steps=StoredSteps(spec.name, service),
            on_dropped=self._reporting.report_no_effect,
            trail=service.trail,
            results_max=spec.model.at_once(),
        )

    def close(self) -> None:
        """Close the driver and the worker thread. Call this after `run` has ended."""
        self._reporting.close()
        self._editing.close()

    async def run(self) -> None:
        """Deliver until cancelled."""
        if self._listening is None:
            await self._deliver()
            return
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._listening.serve(self._retry_now))
            await self._deliver()

    def port_status(self) -> PortStatus | None:
        """Return the state of the destination's port, or None if it does not listen."""
        return None if self._listening is None else self._listening.port_status()

    def _retry_now(self) -> None:
        if (sender := self._service.senders.get(self.spec.name)) is not None:
            sender.try_now()

    async def _deliver(self) -> None:
        transport: object = self.transport
        await self._service.deliver(
            self.spec.name,
            partial(self._reporting.deliver, self._send),
            parts_of=self._sent_parts,
            at_once=self.spec.model.at_once(),
            keys_of=partial(self._order_keys, transport)
            if isinstance(transport, OrderedDestination)
            else None,
            is_held_when_refused=self.spec.model.refused == "hold",
        )

    async def _order_keys(self, transport: OrderedDestination, delivery: Delivery) -> OrderKeys:
        translation = self._in_parts(delivery.stored)
        self._failed_steps.pop(delivery.stored.position, None)
        try:
            edited = partial(self._editing.edited, delivery.stored)
            if translation is None:
                return await transport.order_keys(await edited(self._outgoing(delivery)))
            parts = (await self._translate_delivery(delivery, translation)).unsent
            keys: OrderKeys = frozenset()
            for part in parts:
                with suppress(DroppedError):
                    keys |= await transport.order_keys(await edited(part))
        except (ValueError, StorageError) as error:  # `_send` fails in the same way
            if type(error) is StepError:  # except that another call might succeed, and be sent out of order
                self._failed_steps[delivery.stored.position] = str(error)
            return frozenset()
        return keys

    async def _send(self, delivery: Delivery) -> str | None:
        if (reason := self._failed_steps.pop(delivery.stored.position, None)) is not None:
            return reason
        translation = self._in_parts(delivery.stored)
        if translation is None:
            return await self._editing.send(delivery.stored, self._outgoing(delivery))
        try:
            partial_delivery = await self._translate_delivery(delivery, translation)
        except ValueError as error:
            return self._editing.outcome_of(error)
        return await partial_delivery.send(partial(self._editing.send, delivery.stored))

    def _in_parts(self, stored: StoredDocument) -> Translation | None:
        """Return the translation of a document if a map or an edit may turn it into several."""
        translation = stored.translations.get(self.spec.name)
        if self._translations.edits.has_parts(self.spec.name, stored.document.type):
            return translation or Translation(maps=(NO_MAP,))
        return translation if translation is not None and translation.has_map else None

    def _outgoing(self, delivery: Delivery) -> OutgoingDocument:
        stored, store = delivery.stored, self._service.require_open()[0]
        return OutgoingDocument(
            id=id_text(stored.position).replace("/", "-"),
            origin=id_text(stored.id),
            document=stored.document,
            label=stored.label,
            file_name=stored.file_name,
            may_be_repeated=_may_be_duplicate(delivery),
            chunks=lambda: self._counted(store.spool.chunks(stored.document)),
            file=store.spool.path_of(stored.document),
            on_progress=self._record_activity,
        )

    def _counted(self, chunks: Iterator[bytes]) -> Iterator[bytes]:
        for chunk in chunks:
            yield chunk
            self._record_activity()

    def _record_activity(self) -> None:
        self.activity += 1

    async def _translate_delivery(self, delivery: Delivery, translation: Translation) -> PartialDelivery:
        """Return the delivery of a document's mapped parts.

        Raises `ValueError` if a map rejects the document.
        """
        stored, store = delivery.stored, self._service.require_open()[0]
        partial_delivery, generation = self._partial.get(stored.position), self._translations.generation
        if partial_delivery is None or partial_delivery.generation != generation:
            chunks = partial(store.spool.chunks, stored.document)
            translation, edited = await self._editing.parts(stored, translation, chunks)
            parts = await self._translations.written(
                stored,
                translation,
                chunks,
                needs_topic=self.spec.driver == UPLINK,
                destination=self.spec.name,
                edited=edited,
            )
            partial_delivery = (
                PartialDelivery(parts, may_be_repeated=_may_be_duplicate(delivery), generation=generation)
                if partial_delivery is None
                else partial_delivery.updated(parts, generation)
            )
            in_flight = {position: other for position, other in self._partial.items() if not other.is_tried}
            self._partial = {**in_flight, stored.position: partial_delivery}
        return partial_delivery

    def rejections(self, document: str) -> Iterator[DocumentRefusal]:
        """Yield the responses with which the remote system rejected a document. Blocks.

        Show them only to users who may read document content.
        """
        transport: object = self.transport
        if isinstance(transport, RejectionStoringDestination):
            with suppress(OSError):  # the document lists still show the reason
                for text in transport.rejections(document):
                    yield DocumentRefusal(destination=self.spec.name, text=text)

    def _sent_parts(self, stored: StoredDocument) -> SentParts:
        partial_delivery = self._partial.get(stored.position)
        return SentParts(partial_delivery.delivered, partial_delivery.left) if partial_delivery else NO_PARTS


def _may_be_duplicate(delivery: Delivery) -> bool:
    """Return whether the destination may already have the document.

    This is always true for a resent document, whatever its earlier outcome.
    """
    stored = delivery.stored
    return delivery.may_be_repeated or stored.origin is not None or stored.note == TAKEN_OVER
