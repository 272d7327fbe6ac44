"""Attributes the reports of a destination's driver to the stored document that is being delivered."""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from typing import Final

import msgspec

from gateway.core.contracts.document_transport import (
    ConfirmationFollows,
    DocumentDestination,
    OutgoingDocument,
)
from gateway.disk.record import Position
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.delivery.sender import Send
from gateway.features.documents.storage.queue import Delivery

_UNFINISHED_MAX: Final = 1000  # more than can be in flight; an operator may remove a document at any time


class _Report:
    """The reports for all parts of one record, over all attempts."""

    def __init__(self, store: Callable[[str], None]) -> None:
        self.has_effect = False
        self.no_effect_reason = ""
        self._store: Final = store
        self._last_hash: int | None = None

    def on_response(self, text: str) -> None:
        """Store a response, unless it repeats the last one, as it may for hours during an outage."""
        if hash(text) != self._last_hash:
            self._last_hash = hash(text)
            self._store(text)


# Maps and edits lie between `deliver` and `send`, and may turn one document into several.
_REPORT: Final = ContextVar[_Report]("delivery_report")


class ReportingDestination:
    """A `DocumentDestination` that wraps a driver and gives it the callbacks of `OutgoingDocument`."""

    def __init__(self, name: str, transport: DocumentDestination, service: DocumentService) -> None:
        self._name: Final = name
        self._transport: Final = transport
        self._service: Final = service
        self._unfinished: Final[dict[Position, _Report]] = {}

    async def deliver(self, send: Send, delivery: Delivery) -> str | None:
        """Return the result of `send`, which calls `self.send` for each part of the document.

        The document has no effect if none of its parts has one.
        """
        service, name = self._service, self._name
        responses, id_, position = service.responses, delivery.stored.id, delivery.stored.position
        report = self._unfinished.get(position)
        if report is None:
            report = _Report(lambda text: responses.add(id_, name, text, time_ns=service.now_ns()))
            self._unfinished[position] = report
            if len(self._unfinished) > _UNFINISHED_MAX:
                del self._unfinished[next(iter(self._unfinished))]
        _REPORT.set(report)  # not reset, because the task of a confirmation inherits it
        rejection = await send(delivery)
        self._unfinished.pop(position, None)
        if rejection is None and report.no_effect_reason and not report.has_effect:
            responses.add_no_effect(id_, name, report.no_effect_reason, record=position)
            service.trail.note_no_effect(position, name, report.no_effect_reason)
        return rejection

    async def send(self, document: OutgoingDocument) -> str | None:
        """Pass one part to the driver. See `DocumentDestination.send`."""
        report, reasons = _REPORT.get(), list[str]()
        part = msgspec.structs.replace(document, on_response=report.on_response, on_no_effect=reasons.append)
        try:
            rejection = await self._transport.send(part)
        except ConfirmationFollows:
            report.has_effect = True
            raise
        if reasons:
            report.no_effect_reason = reasons[0] or "the destination gave no reason"
        else:
            report.has_effect = True
        return rejection

    def report_no_effect(self, reason: str) -> None:
        """Record why a part is not passed to the driver at all."""
        _REPORT.get().no_effect_reason = reason

    def close(self) -> None:
        """Close the driver."""
        self._transport.close()
