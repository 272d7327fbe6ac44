"""Calls the `python` steps for one destination, once for each queued document."""

from __future__ import annotations

from typing import Final

from gateway.aio.plugin_calls.protocol import CallOutcome, Reply
from gateway.config.plugin_files.names import PluginFunction
from gateway.core.errors import LinkError, StorageError
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.records import StoredDocument
from gateway.pipeline.edit.function_steps import StepProcesses


class StoredSteps:
    """A result is on disk before it is sent, and later attempts use it. A document that is resent is new."""

    def __init__(self, destination: str, service: DocumentService) -> None:
        self.processes: Final = StepProcesses()
        self._destination: Final = destination
        self._service: Final = service

    def call(self, stored: StoredDocument, function: PluginFunction, data: bytes) -> Reply:
        """Implement `CallStep` for a document."""
        service, name = self._service, self._destination
        results = service.require_open()[0].step_results
        try:
            earlier = results.find(stored, name, function, data)
            if earlier is not None and earlier[0] == stored.position:
                reply = earlier[1]
            else:
                reply = self.processes.call(stored.document.type, function, data)
                if reply.outcome in {CallOutcome.RETURNED, CallOutcome.DROPPED}:
                    results.add(stored, name, function, data, reply)
                if reply.detail and reply.outcome is not CallOutcome.DEFERRED:
                    service.responses.add(stored.id, name, reply.full_reason, time_ns=service.now_ns())
        except StorageError as error:  # not the document's fault
            raise LinkError(f"cannot store the result of {function}: {error}") from None
        if reply.outcome is CallOutcome.DROPPED:
            service.trail.note_drop(stored.position, name, reply.reason)
        return reply
