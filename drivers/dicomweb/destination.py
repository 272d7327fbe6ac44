"""Sends objects to an archive with STOW-RS, one per request (PS3.18, 10.5)."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncGenerator, Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Final

from drivers.dicom.out_of_resources import Action, OutOfResources
from drivers.dicom.process import ProcessDiedError
from drivers.dicom.versions import OpenVersions
from drivers.dicom.wire.terms import PROCEDURE_STEP
from drivers.dicomweb.client import CHECK_URL, create_client, describe_status
from drivers.dicomweb.config import DicomWebDestination
from drivers.dicomweb.identity import Identity, read_identity
from drivers.dicomweb.jobs import Jobs
from drivers.dicomweb.scratch import Scratch, file_chunks
from drivers.dicomweb.wire import media
from drivers.dicomweb.wire.multipart import PART_TAIL, closing_delimiter, part_head
from drivers.dicomweb.wire.store_response import Summary, describe_failure, summarise
from gateway.aio.environment import current_environment
from gateway.aio.http.async_client import StreamedBody
from gateway.aio.http.client_session import HttpResponse
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.config.document_models import DestinationModel
from gateway.core.contracts.document_transport import (
    ArchivedContent,
    ConfirmationFollows,
    OutgoingDocument,
    WaitsForEarlierVersion,
)
from gateway.core.errors import LinkError
from gateway.core.poison import PoisonInputError
from gateway.kit.http.web_client import LoginError, WebClient

_REJECTIONS: Final = frozenset({400, 409, 413, 415, 422})
_AMBIGUOUS: Final = frozenset({408, 500, 502, 504, 507})  # the archive or this object may be at fault
_NO_RESOURCES: Final = 0x0213


class _AmbiguousError(LinkError):
    """An attempt failed. Only the results for other objects show whether this object is the cause."""


class StowDestination:
    """A `DocumentDestination` for a DICOMweb archive. An object is delivered if the archive lists it."""

    def __init__(self, model: DestinationModel) -> None:
        assert isinstance(model, DicomWebDestination)
        self._model: Final = model
        self._thread: Final = DetachedWorker("documents-dicomweb")
        self._client: WebClient | None = None
        self._failures: Final = OutOfResources()
        self._versions: Final = OpenVersions()
        self._last_failure = ""
        self.set_state_dir(Path("state"))

    def set_state_dir(self, state: Path) -> None:
        """Set the directory for temporary files and the pseudonym key. See `KeepsFiles.set_state_dir`."""
        self._keys = state / "dicom"  # shared with DICOM destinations, so that the pseudonyms agree
        self._scratch = Scratch(state, self._thread)
        self._jobs = Jobs(self._scratch, f"destination {self._model.address}")

    async def send(self, document: OutgoingDocument) -> str | None:
        """Send an object to the archive. See `DocumentDestination.send`."""
        try:
            identity = await self._thread.run(partial(read_identity, document.chunks))
        except ValueError as error:
            return str(error)
        if identity.sop_class == PROCEDURE_STEP:
            return "found a procedure step, expected an object that an archive can store"
        if self._versions.must_wait(identity.instance, document):
            raise self._postpone(identity, document, WaitsForEarlierVersion())
        if self._failures.should_skip(document.id, identity.series):
            raise self._postpone(identity, document, LinkError(self._last_failure))
        try:
            rejection = await self._deliver(document, identity.instance)
        except _AmbiguousError as error:
            if self._model.refused == "hold":
                raise
            self._last_failure = str(error)
            action = self._failures.record_failure(document.id, identity.series)
            if action is Action.RETRY:
                raise
            if action is Action.POSTPONE:
                raise self._postpone(identity, document, LinkError(str(error))) from None
            rejection = f"this object keeps failing while others are stored: {error}"
        if rejection is None:
            self._failures.record_success(document.id)
        self._versions.mark_finished(identity.instance, document.id)
        return rejection

    def close(self) -> None:
        """Close the connection and stop the worker thread."""
        self._disconnect()
        self._jobs.close()
        self._thread.close()

    def _disconnect(self) -> None:
        client, self._client = self._client, None
        if client is not None:
            client.close()

    def _postpone(
        self, identity: Identity, document: OutgoingDocument, error: LinkError
    ) -> ConfirmationFollows:
        """Return the exception that makes the queue retry an object later and send others meanwhile."""
        self._versions.keep(identity.instance, document)
        outcome: asyncio.Future[str | None] = asyncio.get_running_loop().create_future()
        outcome.set_exception(error)
        outcome.exception()  # avoids a warning if it is never awaited
        return ConfirmationFollows(outcome)

    async def _deliver(self, document: OutgoingDocument, instance: str) -> str | None:
        """Send the object, or the copy that `deidentify` and `decompress` require."""
        model, scratch = self._model, self._scratch
        client = await self._connect()  # first, so that an outage costs no copies
        if not (model.deidentify or model.decompress):
            return await self._post(client, document, instance, document.document.size_bytes, document.chunks)
        job = {"job": "export", "decompress": model.decompress, "keys": model.deidentify and str(self._keys)}
        try:
            await self._thread.run(scratch.prepare)
            async with self._jobs.run(ArchivedContent(document.chunks, None), job) as (result, _):
                if "poison" in result:
                    raise PoisonInputError(result["poison"])
                if "unsupported" in result:
                    return str(result["unsupported"])
                if "error" in result:
                    raise LinkError(result["error"])
                path = Path(result["path"])
                size_bytes = (await self._thread.run(path.stat)).st_size
                content = partial(file_chunks, path)
                if model.deidentify:  # the copy has other UIDs
                    instance = (await self._thread.run(partial(read_identity, content))).instance
                return await self._post(client, document, instance, size_bytes, content)
        except ProcessDiedError:  # the queue retries it a few times, then dead-letters it
            raise PoisonInputError("the DICOM process crashed while preparing this object") from None
        except OSError as error:
            raise LinkError(f"{scratch.folder}: {error.strerror}") from error

    async def _connect(self) -> WebClient:
        client = self._client
        if client is None:
            clock = current_environment().clock
            client = await self._thread.run(lambda: create_client(self._model, clock))
            self._client = client
        try:
            await client.connect()
        except LinkError:
            self._disconnect()  # the next attempt reads the credentials again
            raise
        return client

    async def _post(
        self,
        client: WebClient,
        document: OutgoingDocument,
        instance: str,
        size_bytes: int,
        content: Callable[[], Iterator[bytes]],
    ) -> str | None:
        boundary = secrets.token_hex(20)
        head, tail = part_head(boundary, media.DICOM), PART_TAIL + closing_delimiter(boundary)

        async def chunks() -> AsyncGenerator[bytes]:
            yield head
            async for chunk in self._scratch.read(await self._thread.run(content)):
                yield chunk
            yield tail  # only now is the stored file known to be intact

        content_type = f'{media.MULTIPART}; type="{media.DICOM}"; boundary={boundary}'
        headers = {"Content-Type": content_type, "Accept": media.JSON}
        body = StreamedBody(len(head) + size_bytes + len(tail), chunks)
        try:
            response = await client.request("POST", self._model.studies_target(), headers, body)
        except LoginError:
            raise
        except (LinkError, TimeoutError) as error:
            raise _AmbiguousError(str(error)) from None
        warning = f"\nWarning: {response.headers['warning']}" if "warning" in response.headers else ""
        document.on_response(
            f"{response.status_text}{warning}\n{response.body.decode(errors='replace')}".rstrip()
        )
        return self._judge(response, instance)

    def _judge(self, response: HttpResponse, instance: str) -> str | None:
        """Return None if the archive has stored the object, or the reason if it never will."""
        status, summary = response.status, summarise(response.body) or Summary((), 0, None)
        if status in {200, 202} and summary.stored and not summary.failed:
            if instance in summary.stored or not instance:  # a malformed UID cannot be compared
                return None
            raise _AmbiguousError(
                f"{self._model.address} listed another SOP Instance UID as stored, expected the object's"
            )
        prefix, text = f"{self._model.address} responded with", describe_status(response)
        if summary.failed or summary.reason is not None:
            text = f"{text}, {describe_failure(summary.reason)}"
        is_rejection = status in _REJECTIONS or (status in {200, 202} and summary.failed)
        lacks_resources = summary.reason is not None and (
            summary.reason >> 8 == 0xA7 or summary.reason == _NO_RESOURCES
        )
        if status in _AMBIGUOUS or (is_rejection and lacks_resources):
            raise _AmbiguousError(f"{prefix} {text}")
        if is_rejection:
            return f"the archive responded with {text}"
        if status // 100 == 2:
            raise LinkError(f"{prefix} {text}, but did not list the object as stored: {CHECK_URL}")
        if status == 401:
            self._disconnect()  # the next attempt reads a renewed token
        raise LinkError(f"{prefix} {text}")
