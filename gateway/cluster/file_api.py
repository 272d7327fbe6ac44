"""`/v1/cluster/files/KEY`: files of any type in the cluster's store, on the control socket.

`PUT` stores the body with its `Content-Type`, and `GET` returns it: `curl --unix-socket STATE/control -T
x.pdf http://gateway/v1/cluster/files/manual/x.pdf`. Neither holds the file in memory.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final, Protocol, TypeVar

from gateway.aio.tasks.threads import Worker
from gateway.aio.tasks.waiting import set_result_unless_done
from gateway.api.request import ApiError, FileBody, Request, Response, json_response
from gateway.cluster.api import (
    PAUSED_COPY,
    Applied,
    ClusterRequest,
    ClusterSource,
    KeysView,
    KeyView,
    check_write,
    without_old_copy,
)
from gateway.cluster.files.contents import Contents, NewContent
from gateway.cluster.remote.link import NoAnswer
from gateway.cluster.storage.entries import is_object_line
from gateway.cluster.wire.commands import KEY_BYTES_MAX
from gateway.cluster.wire.files import ANY_TYPE, FILE_BYTES_MAX, FileReference, checked_size, checked_type
from gateway.core.errors import GatewayError, StorageError

T = TypeVar("T")
TEXT: Final = "text/plain; charset=utf-8"
WAITING_BYTES_MAX: Final = 1 << 20  # limit on upload bytes not yet written to disk
# bytes of a rejected upload that are read and discarded, so that the sender gets the error
_DRAINED_BYTES_MAX: Final = FILE_BYTES_MAX


class Files(Protocol):
    """File contents that are stored locally or fetched from members."""

    @property
    def contents(self) -> Contents:
        """The content directory."""
        ...

    @property
    def worker(self) -> Worker:
        """The worker thread for operations on the content directory."""
        ...

    async def add(self, reference: FileReference) -> None:
        """Register a content that was just written to the directory. Raises `GatewayError`."""
        ...

    async def ensure_local(self, reference: FileReference) -> None:
        """Ensure that a content is in the directory, fetching it if necessary. Raises `GatewayError`."""
        ...

    async def evict(self) -> None:
        """Evict contents if space is needed. Called once the requested file has been opened."""
        ...


class ClusterFiles:
    """Serves files whose references are keys in a store and whose contents are stored separately."""

    def __init__(
        self,
        source: ClusterSource,
        files: Files,
        *,
        check_key: Callable[[bytes], None] = lambda _key: None,
    ) -> None:
        """`check_key` raises `GatewayError` for a key whose content must not reach this disk."""
        self.check_key: Final = check_key
        self._source: Final = source
        self.files: Final = files

    async def download(self, request: Request) -> Response:
        """Return the file of a key. Implements `FileRequests.download`."""
        with _as_http_errors():
            return await self._read(_key_of(request))

    def upload(self, request: Request) -> FileUpload:
        """Return the receiver of a key's new file. Implements `FileRequests.upload`."""
        key, length = _key_of(request), request.headers.get("content-length")
        size = None if length is None else int(length)
        try:
            content_type = checked_type(request.content_type)
            checked_size(size or 0)
        except GatewayError as error:
            raise ApiError(413 if size and size > FILE_BYTES_MAX else 400, str(error)) from None
        return FileUpload(self, key, content_type, size)

    async def _read(self, key: str) -> Response:
        result = await self._execute(ClusterRequest(action="get", key=key, is_exact=True))
        assert isinstance(result, KeyView)
        if result.value is None:
            remark = f" here: {PAUSED_COPY}" if result.may_be_stale else ""
            raise ApiError(404, f"key {key} does not exist{remark}")
        value = result.value.encode("latin-1")
        if is_object_line(value):
            raise ApiError(
                409,
                f"{key} is an object, not a file: fetch it with `gateway cluster get --output` on a gateway "
                "with `storage`",
            )
        reference = FileReference.of(value)
        headers: tuple[tuple[str, str], ...] = (("Age", str(int(result.age_s))),)
        if result.may_be_stale:
            headers += (("May-Be-Stale", "true"),)
        if reference is None:
            return Response(200, value, _media_type(value), headers)
        await self.files.ensure_local(reference)
        path = self.files.contents.path(reference.digest)
        descriptor = await self.files.worker.run(lambda: os.open(path, os.O_RDONLY | os.O_CLOEXEC))
        await self.files.evict()
        headers += (("ETag", f'"{reference.digest}"'),)
        return Response(200, b"", reference.content_type, headers, FileBody(descriptor, reference.size))

    async def put(self, key: str, content: NewContent, content_type: str) -> Response:
        """Store a completely received content, and set the key to its reference."""
        digest = await self.files.worker.run(content.keep)
        reference = FileReference(digest, content.size, content_type)
        await self.files.add(reference)
        done = await self._execute(ClusterRequest(action="put", key=key, value=reference.line()))
        return json_response(done)

    async def keep(self, data: bytes, content_type: str) -> str:
        """Store data as a file and return its reference. Implements `LargeValues.keep`."""
        checked_size(len(data))

        def write() -> str:
            content = self.files.contents.new(len(data))
            try:
                content.add(data)
                return content.keep()
            except BaseException:
                content.drop()
                raise

        reference = FileReference(await self.files.worker.run(write), len(data), content_type)
        await self.files.add(reference)
        return reference.line()

    async def content(self, value: str) -> bytes | None:
        """Return the content that a value refers to, or None. Implements `LargeValues.content`."""
        reference = FileReference.of(value.encode())
        if reference is None:
            return None
        await self.files.ensure_local(reference)
        return await self.files.worker.run(
            lambda: self.files.contents.read(reference.digest, 0, reference.size)
        )

    async def _execute(self, request: ClusterRequest) -> KeyView | KeysView | Applied:
        future: asyncio.Future[KeyView | KeysView | Applied] = asyncio.get_running_loop().create_future()
        done = partial(set_result_unless_done, future)

        def on_rejected(code: int, reason: str) -> None:
            if not future.done():
                future.set_exception(ApiError(code, reason))

        check_write(self._source, request)
        without_old_copy(self._source, partial(self._source.execute, request), done=done, refused=on_rejected)
        return await future


def _media_type(value: bytes) -> str:
    try:
        value.decode()
    except UnicodeDecodeError:
        return ANY_TYPE
    return TEXT


def _key_of(request: Request) -> str:
    key = request.variables["key"]
    if key.startswith("\0"):
        raise ApiError(400, "found a key reserved for the gateway after /files/, expected a user key")
    if not 0 < len(key.encode()) <= KEY_BYTES_MAX:
        raise ApiError(
            400, f"found a key of {len(key.encode())} bytes after /files/, expected 1 to {KEY_BYTES_MAX}"
        )
    return key


@contextlib.contextmanager
def _as_http_errors() -> Iterator[None]:
    try:
        yield
    except ApiError:
        raise
    except (NoAnswer, StorageError) as error:
        raise ApiError(503, str(error)) from None
    except GatewayError as error:
        raise ApiError(400, str(error)) from None


class FileUpload:
    """Streams the body of one request to disk. Implements `Upload`."""

    def __init__(self, files: ClusterFiles, key: str, content_type: str, size: int | None) -> None:
        self._files: Final = files
        self._key: Final = key
        self._content_type: Final = content_type
        self._content: NewContent | None = None  # used only by the worker thread
        self._waiting = 0  # bytes that the worker thread has not written yet
        self._drained = 0
        self._resume: Callable[[], None] | None = None
        self._error: BaseException | None = None
        try:
            files.check_key(key.encode())
        except GatewayError as error:
            # the body is read and discarded, so that the sender gets this error
            self._error = ApiError(409, str(error))
        else:
            self._submit(lambda: self._open(size), 0)

    def _open(self, size: int | None) -> None:
        self._content = self._files.files.contents.new(size)

    def add(self, data: bytes, resume: Callable[[], None]) -> bool:
        """Queue a chunk for writing. Return False to pause the sender until `resume` is called."""
        if self._error is not None:
            self._drained += len(data)
            # beyond this, reading stops and the connection is dropped
            return self._drained < _DRAINED_BYTES_MAX
        self._submit(lambda: self._write(data), len(data))
        if self._waiting <= WAITING_BYTES_MAX:
            return True
        self._resume = resume
        return False

    def _write(self, data: bytes) -> None:
        if self._content is not None:
            self._content.add(data)

    def _submit(self, work: Callable[[], None], size: int) -> None:
        self._waiting += size

        def done(_: object) -> None:
            self._waiting -= size
            resume, self._resume = self._resume, None
            if resume is not None:
                resume()

        def failed(error: BaseException) -> None:
            self._error = self._error or error
            done(None)

        self._files.files.worker.submit(work, done=done, failed=failed)

    async def finish(self) -> Response:
        """Store the file once all chunks are written, and return the response."""
        with _as_http_errors():
            return await self._finish()

    async def _finish(self) -> Response:
        await self._files.files.worker.run(lambda: None)  # wait until all chunks are written
        content, self._content = self._content, None
        if self._error is not None or content is None:
            if content is not None:
                await self._files.files.worker.run(content.drop)
            raise self._error or StorageError("nothing was written")
        return await self._files.put(self._key, content, self._content_type)

    def abort(self) -> None:
        """Discard the partial upload."""

        def drop() -> None:
            if self._content is not None:
                self._content.drop()

        self._files.files.worker.submit(drop, done=lambda _: None, failed=lambda _: None)
