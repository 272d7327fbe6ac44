"""`/v1/cluster/files/KEY`: files of any kind in the store of a cluster, over the socket of the state.

`PUT` takes the body with its `Content-Type`, `GET` gives it back: `curl --unix-socket STATE/control -T x.pdf
http://gateway/v1/cluster/files/manual/x.pdf`. Neither holds it in memory.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Coroutine
from typing import Any, Final, Protocol, TypeVar
from urllib.parse import unquote

import msgspec

from gateway.aio.threads import Worker
from gateway.api.answers import FileBody, Pending, Response, Upload, refusal
from gateway.cluster.api import FILES as PATH
from gateway.cluster.api import Applied, ClusterRequest, ClusterSource, KeysView, KeyView
from gateway.cluster.contents import Contents, NewContent
from gateway.cluster.link import NoAnswer
from gateway.cluster.wire.commands import KEY_BYTES_MAX
from gateway.cluster.wire.files import ANY_TYPE, FILE_BYTES_MAX, FileReference, checked_size, checked_type
from gateway.core.errors import GatewayError, StorageError
from gateway.core.tasks import Launch

T = TypeVar("T")
TEXT: Final = "text/plain; charset=utf-8"
WAITING_BYTES_MAX: Final = 1 << 20  # of a body, that the disk has not taken
_DRAINED_BYTES_MAX: Final = FILE_BYTES_MAX  # of one that is refused, so that its sender reads why


class Files(Protocol):
    """Contents that are here, or come from members."""

    @property
    def contents(self) -> Contents:
        """The folder."""
        ...

    @property
    def worker(self) -> Worker:
        """For the folder."""
        ...

    async def add(self, reference: FileReference) -> None:
        """A new one is in the folder. Raises `GatewayError`."""
        ...

    async def have(self, reference: FileReference) -> None:
        """Have it in the folder. Raises `GatewayError`."""
        ...

    async def make_room(self) -> None:
        """It was opened: it may go."""
        ...


class _Refused(GatewayError):
    def __init__(self, code: int, why: str) -> None:
        super().__init__(why)
        self.code: Final = code


class ClusterFiles:
    """The keys are those of a store, the contents are beside it."""

    def __init__(
        self,
        source: ClusterSource,
        files: Files,
        launch: Launch,
        *,
        check_key: Callable[[bytes], None] = lambda _key: None,
    ) -> None:
        """`check_key` raises `GatewayError` for a key whose content must not reach this disk."""
        self.check_key: Final = check_key
        self._source: Final = source
        self.files: Final = files
        self.launch: Final = launch

    def answer(self, method: bytes, path: str, _query: str, who: str) -> Response | Pending:
        """As `Handler`."""
        key = unquote(path.removeprefix(PATH))
        if not who:
            return refusal(403, "files are shown and changed by the socket `control` in the state directory")
        if key.startswith("\0"):
            return refusal(400, "found a key of the gateway itself behind /files/, expected another one")
        if not 0 < len(key.encode()) <= KEY_BYTES_MAX:
            return refusal(
                400, f"found a key of {len(key.encode())} bytes behind /files/, expected 1 to {KEY_BYTES_MAX}"
            )
        if method == b"PUT":
            return FileUpload(self, key)
        if method not in {b"GET", b"HEAD"}:
            return refusal(405, f"found {method.decode('ascii')}, expected GET or PUT", ("Allow", "GET, PUT"))
        pending = Pending()
        self.launch("file of the cluster", self.execute(pending, self._read(key)))
        return pending

    async def execute(self, pending: Pending, work: Coroutine[Any, Any, Response]) -> None:
        """Answer with what comes of it."""
        try:
            response = await work
        except _Refused as error:
            response = refusal(error.code, str(error))
        except (NoAnswer, StorageError) as error:
            response = refusal(503, str(error))
        except GatewayError as error:
            response = refusal(400, str(error))
        except Exception:
            pending.answer(refusal(500, "it failed; the log of the gateway has the details"))
            raise
        pending.answer(response)

    async def _read(self, key: str) -> Response:
        found = await self._execute(ClusterRequest(action="get", key=key, is_exact=True))
        assert isinstance(found, KeyView)
        if found.value is None:
            raise _Refused(404, f"there is no key {key}")
        value = found.value.encode("latin-1")
        reference = FileReference.of(value)
        age = ("Age", str(int(found.age_s)))
        if reference is None:
            return Response(200, value, _type_of(value), (age,))
        await self.files.have(reference)
        path = self.files.contents.path(reference.digest)
        descriptor = await self.files.worker.run(lambda: os.open(path, os.O_RDONLY | os.O_CLOEXEC))
        await self.files.make_room()
        headers = age, ("ETag", f'"{reference.digest}"')
        return Response(200, b"", reference.content_type, headers, FileBody(descriptor, reference.size))

    async def put(self, key: str, content: NewContent, content_type: str) -> Response:
        """A whole content, for a key."""
        digest = await self.files.worker.run(content.keep)
        reference = FileReference(digest, content.size, content_type)
        await self.files.add(reference)
        done = await self._execute(ClusterRequest(action="put", key=key, value=reference.line()))
        return Response(200, msgspec.json.encode(done))

    async def keep(self, data: bytes, content_type: str) -> str:
        """As `LargeValues.keep`."""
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
        """As `LargeValues.content`."""
        reference = FileReference.of(value.encode())
        if reference is None:
            return None
        await self.files.have(reference)
        return await self.files.worker.run(
            lambda: self.files.contents.read(reference.digest, 0, reference.size)
        )

    async def _execute(self, request: ClusterRequest) -> KeyView | KeysView | Applied:
        answer: asyncio.Future[KeyView | KeysView | Applied] = asyncio.get_running_loop().create_future()

        def done(found: KeyView | KeysView | Applied) -> None:
            if not answer.done():
                answer.set_result(found)

        def refused(code: int, why: str) -> None:
            if not answer.done():
                answer.set_exception(_Refused(code, why))

        self._source.execute(request, done=done, refused=refused)
        return await answer


def _type_of(value: bytes) -> str:
    try:
        value.decode()
    except UnicodeDecodeError:
        return ANY_TYPE
    return TEXT


class FileUpload(Upload):
    """The body of one request, on its way to the disk."""

    def __init__(self, files: ClusterFiles, key: str) -> None:
        super().__init__()
        self._files: Final = files
        self._key: Final = key
        self._content_type = ""
        self._content: NewContent | None = None  # the thread's
        self._waiting = 0  # bytes that the thread has not written
        self._drained = 0
        self._go_on: Callable[[], None] | None = None
        self._fault: BaseException | None = None
        self.give_up = self._drop

    def begin(self, content_type: str, size: int | None) -> Response | None:
        """As `Upload.begin`."""
        try:
            self._content_type = checked_type(content_type)
            checked_size(size or 0)
        except GatewayError as error:
            return refusal(413 if size and size > FILE_BYTES_MAX else 400, str(error))
        try:
            self._files.check_key(self._key.encode())
        except GatewayError as error:
            self._fault = _Refused(409, str(error))  # the body is read and dropped, so the sender gets this
        else:
            self._submit(lambda: self._open(size), 0)
        return None

    def _open(self, size: int | None) -> None:
        self._content = self._files.files.contents.new(size)

    def add(self, data: bytes, go_on: Callable[[], None]) -> bool:
        """As `Upload.add`."""
        if self._fault is not None:
            self._drained += len(data)
            return self._drained < _DRAINED_BYTES_MAX  # then it hears nothing more, and is dropped
        self._submit(lambda: self._write(data), len(data))
        if self._waiting <= WAITING_BYTES_MAX:
            return True
        self._go_on = go_on
        return False

    def _write(self, data: bytes) -> None:
        if self._content is not None:
            self._content.add(data)

    def _submit(self, work: Callable[[], None], size: int) -> None:
        self._waiting += size

        def done(_: object) -> None:
            self._waiting -= size
            go_on, self._go_on = self._go_on, None
            if go_on is not None:
                go_on()

        def failed(error: BaseException) -> None:
            self._fault = self._fault or error
            done(None)

        self._files.files.worker.submit(work, done=done, failed=failed)

    def end(self) -> None:
        """As `Upload.end`."""
        self._files.launch("file for the cluster", self._files.execute(self, self._finish()))

    async def _finish(self) -> Response:
        await self._files.files.worker.run(lambda: None)  # all pieces are written
        content, self._content = self._content, None
        if self._fault is not None or content is None:
            if content is not None:
                await self._files.files.worker.run(content.drop)
            raise self._fault or StorageError("nothing was written")
        return await self._files.put(self._key, content, self._content_type)

    def _drop(self) -> None:
        """Its sender is gone before its end."""

        def drop() -> None:
            if self._content is not None:
                self._content.drop()

        self._files.files.worker.submit(drop, done=lambda _: None, failed=lambda _: None)
