"""Sends resources to a FHIR server, retrying each until the server responds."""

from __future__ import annotations

import asyncio
import logging
import uuid
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

from drivers.fhir.config import FhirDestination as FhirDestinationModel
from drivers.fhir.definitions.resource import BYTES_MAX
from drivers.fhir.rest.chart_access import ChartAccess
from drivers.fhir.rest.client import FhirClient
from drivers.fhir.rest.delivery import INLINE_PARSE_BYTES_MAX, ResourceDelivery
from drivers.fhir.rest.identity import has_identity, open_identity
from drivers.fhir.rest.index_lag import IndexLag
from drivers.fhir.rest.order_keys import LinkedNumbers, targets_of
from drivers.fhir.rest.outgoing_validation import OutgoingValidator
from drivers.fhir.rest.recent_writes import RecentWrites
from drivers.fhir.rest.rejections import RejectionFiles, pretty_print
from drivers.fhir.rest.responses import RetryLaterError
from drivers.fhir.rest.search_batches import BatchSupport
from drivers.fhir.rest.tokens import Credentials, TokenSource
from drivers.fhir.rest.transaction_updates import ConflictTimer
from drivers.fhir.study_batcher import StudyBatcher, study_bundle
from gateway.aio.environment import current_environment
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.config.document_models import DestinationModel
from gateway.core.clock import Clock
from gateway.core.contracts.document_transport import OrderKeys, OutgoingDocument
from gateway.core.errors import LinkError
from gateway.kit.link_keys import named_files

_log = logging.getLogger("gateway.documents")

PAUSE_S: Final = 5.0  # longest wait within one attempt; a longer pause is reported as an error
_UNANSWERED_MAX: Final = 20_000  # more than can be in flight; an operator may remove a document at any time


class FhirDestination:
    """Destination for a FHIR server.

    Implements `DocumentDestination`, `CountingTransport`, `RejectionStoringDestination` and `KeepsFiles`.

    The configured number of resources is in flight at once, in the order that `OrderedDestination` describes.
    """

    def __init__(self, model: DestinationModel, clock: Clock | None = None) -> None:
        assert isinstance(model, FhirDestinationModel)
        assert model.url is not None
        self._clock: Final = clock or current_environment().clock
        self._thread: Final = DetachedWorker("documents-fhir")  # parses large resources
        self._gateway_id = uuid.uuid4()  # distinguishes this gateway's documents from those of other gateways
        self._not_before_ns = 0
        self._linked: Final = LinkedNumbers()
        self._on_response: Final[dict[str, Callable[[str], None]]] = {}  # by name of a document in flight
        self._refusals: RejectionFiles | None = None
        self._validator: Final = make_validator(model, self._thread)
        tls = named_files(model)
        tokens = None
        if model.client is not None:
            tokens = TokenSource(
                model.url, credentials_of(model), tls=tls, proxy=model.proxy, clock=self._clock
            )
        self._clients: Final = [
            FhirClient(
                model.url,
                tls=tls,
                tokens=tokens,
                proxy=model.proxy,
                timeout_s=model.timeout_ns / 1e9,
                clock=self._clock,
            )
            for _ in range(model.connections)
        ]
        self._free: Final[asyncio.LifoQueue[ResourceDelivery]] = asyncio.LifoQueue()
        self._charts: Final = ChartAccess()
        self._index: Final = IndexLag(self._clock, self._thread)
        recent, conflicts, batches = RecentWrites(), ConflictTimer(self._clock), BatchSupport()
        for client in self._clients:
            self._free.put_nowait(
                ResourceDelivery(
                    client,
                    replaces=model.write == "update",
                    overwrites=model.conflict == "overwrite",
                    clock=self._clock,
                    thread=self._thread,
                    recent=recent,
                    conflicts=conflicts,
                    charts=self._charts,
                    batches=batches,
                    index=self._index,
                )
            )
        self._studies: Final = StudyBatcher(self._deliver, self._thread.run)

    def set_state_dir(self, state: Path) -> None:
        """Load or create the gateway's identity, which survives restarts and moves to another machine.

        See `KeepsFiles.set_state_dir`.
        """
        self._refusals = RejectionFiles(state)
        self._index.resume(state, str(self._clients[0].base), is_restart=has_identity(state))
        self._gateway_id = open_identity(state)

    def rejections(self, document: str) -> Sequence[str]:
        """Return the stored rejection responses for a document.

        See `RejectionStoringDestination.rejections`.
        """
        return [] if self._refusals is None else list(map(pretty_print, self._refusals.read_for(document)))

    @property
    def counters(self) -> Mapping[str, int]:
        """The counters of validation and of denied searches. See `CountingTransport.counters`."""
        return {**({} if self._validator is None else self._validator.counters), **self._charts.counters}

    async def order_keys(self, document: OutgoingDocument) -> OrderKeys:
        """Return the patients and resources that a merging transaction updates.

        See `OrderedDestination.order_keys`.
        """
        if document.document.size_bytes > BYTES_MAX:
            return frozenset()
        data = document.document.data
        if data is not None and len(data) <= INLINE_PARSE_BYTES_MAX and data.startswith(b"{"):
            targets = targets_of(data)
        else:
            targets = await self._thread.run(lambda: targets_of(b"".join(document.chunks())))
        return self._linked.expand(targets.patients) | targets.resources

    async def send(self, document: OutgoingDocument) -> str | None:
        """Validate and deliver a document. See `DocumentDestination.send`."""
        await self._pause()
        if document.document.size_bytes > BYTES_MAX:
            return f"found {document.document.size_bytes} bytes, expected at most {BYTES_MAX}"
        data = document.document.data
        if data is None:
            data = await self._thread.run(lambda: b"".join(document.chunks()))
        name = document.origin or document.id
        self._charts.written_types = document.written_types
        if self._validator is not None:
            invalid = await self._validator.check(name, data)
            if invalid is not None:
                await self._store_rejection(name, invalid.outcome)
                document.on_response(f"Not sent: validation failed\n{invalid.outcome.decode()}")
                return invalid.reason
        self._on_response[name] = document.on_response
        if len(self._on_response) > _UNANSWERED_MAX:
            del self._on_response[next(iter(self._on_response))]
        if (bundle := study_bundle(data)) is not None:
            return await self._studies.send(bundle, data, name)
        return await self._deliver(data, [name], may_be_there=document.may_be_repeated)

    async def _deliver(self, data: bytes, names: Sequence[str], *, may_be_there: bool = False) -> str | None:
        """Deliver data over a free connection. `names` identifies the documents that it contains."""
        delivery = await self._free.get()
        try:
            mark = uuid.uuid5(self._gateway_id, names[0])
            rejection = await delivery.deliver(data, mark=mark, may_be_there=may_be_there)
            if rejection is not None and len(names) > 1:  # the batcher splits the batch and retries
                names = ()
                return rejection
            if rejection is not None and delivery.rejection_body:
                await self._store_rejection(names[0], delivery.rejection_body)
            if self._validator is not None:
                for name in names:
                    self._validator.mark_done(name)
            return rejection
        except RetryLaterError as later:
            self._not_before_ns = self._clock.monotonic_ns() + int(later.wait_s * 1e9)
            raise
        finally:
            self._report_responses(names, delivery)
            self._free.put_nowait(delivery)

    def _report_responses(self, names: Sequence[str], delivery: ResourceDelivery) -> None:
        texts = [
            f"{response.status_text}\n{response.body.decode(errors='backslashreplace')}".rstrip()
            for response in delivery.responses
        ]
        delivery.responses.clear()
        for name in names:
            if (report := self._on_response.pop(name, None)) is not None:
                for text in texts:
                    report(text)

    async def _pause(self) -> None:
        """Wait as long as the server requested.

        Raises `LinkError` for a long wait, so that operators see it.
        """
        wait_s = (self._not_before_ns - self._clock.monotonic_ns()) / 1e9
        if wait_s > PAUSE_S:
            raise LinkError(f"the server requested a pause: {wait_s:.0f} s remaining")
        if wait_s > 0:
            await asyncio.sleep(wait_s)

    async def _store_rejection(self, document: str, body: bytes) -> None:
        """Store the details of a rejection for `gateway fhir refusal`."""
        files = self._refusals
        if files is not None:
            try:
                await self._thread.run(lambda: files.store(document, body))
            except OSError as error:  # the queue still has the short reason
                _log.warning(
                    "cannot store the FHIR server's rejection response", extra={"reason": str(error)}
                )

    def close(self) -> None:
        """Stop batching and close all connections. See `DocumentDestination.close`."""
        self._studies.close()
        self._thread.close()
        for client in self._clients:
            client.close()


def make_validator(model: FhirDestinationModel, thread: DetachedWorker) -> OutgoingValidator | None:
    """Return the validator for a destination, or None if resources are sent without validation."""
    if model.validation == "none":
        return None
    packages, refuses = [Path(package) for package in model.packages], model.validation == "refuse"
    return OutgoingValidator(packages, model.profiles, rejects=refuses, thread=thread)


def credentials_of(model: FhirDestinationModel) -> Credentials:
    """Return the OAuth credentials of a destination that has a `client`."""
    assert model.client is not None
    return Credentials(
        client=model.client,
        secret_file=None if model.secret_file is None else Path(model.secret_file),
        signing_key=None if model.signing_key is None else Path(model.signing_key),
        key_id=model.key_id,
        scopes=tuple(model.scopes),
        token_url=model.token_url,
    )
