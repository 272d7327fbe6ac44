"""The server's limits, and its behaviour when the storage or the audit log fails."""

from __future__ import annotations

import asyncio
import contextlib
import re

import pytest

from drivers.dicom.documents import KIND
from drivers.dicomweb.config import DicomWebSource
from drivers.dicomweb.server import holdings, search, store
from drivers.dicomweb.server.source import DicomWebServer
from gateway.core.contracts.document_transport import ArchivedContent, ArchivedDocument
from gateway.core.errors import StorageError
from tests.drivers.dicomweb.web_rig import MULTIPART, VIEWER, multipart
from tests.support.declared_limits import reaches
from tests.support.timeouts import scaled_timeout

OBJECT = KIND.example(
    {"SOPClassUID": "1.2", "SOPInstanceUID": "1.3", "StudyInstanceUID": "1.4", "SeriesInstanceUID": "1.5"}
)


class Intake:
    """Holds three studies. Its disk can fail."""

    is_full = False

    async def accept(self, chunks, **_origin) -> None:
        await self.record_access("create")

    async def record_access(self, did, **_fields) -> None:
        if self.is_full:
            raise StorageError("no space left")

    def read_archive(self, *, after):
        for number in () if after else (1, 2, 3):
            uids = dict.fromkeys(("StudyInstanceUID", "SeriesInstanceUID", "SOPInstanceUID"), f"1.{number}")
            yield ArchivedDocument(id=f"1/{number}", fields=uids)

    def locate(self, document, *, by):
        return None if document == "1/3" else ArchivedContent(lambda: iter([bytes(1 << 20)] * 100), None)

    content = record_search = NotImplemented


class Served:
    def __init__(self, server: DicomWebServer, intake: Intake, stack) -> None:
        self.server, self.intake, self._stack = server, intake, stack

    async def open(self, line: str, body: bytes = b"", *, fields: str = "", missing: int = 0):
        reader, writer = await asyncio.open_connection(*self.server.listener.bound)
        self._stack.callback(lambda: writer.transport.abort())  # noqa: PLW0108 - keeps the writer alive
        fields += f"Authorization: Bearer {VIEWER}\r\nContent-Type: {MULTIPART}\r\nConnection: close\r\n"
        writer.write(f"{line} HTTP/1.1\r\nHost: localhost\r\n{fields}".encode())
        writer.write(b"Content-Length: %d\r\n\r\n" % (len(body) + missing) + body)
        return reader, writer

    async def request(self, line: str, body: bytes = b"", **options) -> str:
        reader, writer = await self.open(line, body, **options)
        with contextlib.closing(writer):
            head = (await reader.readuntil(b"\r\n\r\n")).decode()
            return head + (await reader.readexactly(int(re.search(r"Length: (\d+)", head)[1]))).decode()


async def until(condition) -> None:
    while not condition():  # noqa: ASYNC110 - there is no event to wait for
        await asyncio.sleep(0.01)


@pytest.fixture
def serve(tmp_path):
    (tmp_path / "token").write_text(VIEWER)
    clients = {"a": {"token_file": str(tmp_path / "token"), "may": ["store", "search", "retrieve"]}}

    async def main(scenario, keys) -> None:
        model = DicomWebSource(driver="dicomweb", listen="127.0.0.1:0", path="/", clients=clients, **keys)
        with contextlib.ExitStack() as stack:
            server, intake = stack.enter_context(contextlib.closing(DicomWebServer(model))), Intake()
            server.set_state_dir(tmp_path)
            async with asyncio.timeout(scaled_timeout(20)), asyncio.TaskGroup() as tasks:
                task = tasks.create_task(server.run(intake))
                await until(lambda: server.listener and server.listener.bound)
                await scenario(Served(server, intake, stack))
                task.cancel()

    return lambda scenario, **keys: asyncio.run(main(scenario, keys))


def test_full_disk_stores_and_discloses_nothing(serve) -> None:
    async def scenario(served) -> None:
        served.intake.is_full = True
        for line, body in (
            ("GET /studies", b""),
            ("GET /studies/1.1", b""),
            ("POST /studies", multipart(OBJECT)),
        ):
            assert re.match(r"HTTP/1.1 503 .*Retry-After", await served.request(line, body), re.DOTALL)
        assert served.server.last_error == "no space left"
        served.intake.is_full = False
        assert "200 OK" in await served.request("POST /studies", multipart(OBJECT))
        assert not served.server.last_error

    serve(scenario)


@reaches(
    "drivers.dicomweb.server.store.OBJECTS_MAX",
    "drivers.dicomweb.server.search.RESULTS_MAX",
    "gateway.aio.http.server_stream.HEADER_BYTES_MAX",
)
def test_counts_and_sizes(serve, monkeypatch) -> None:
    monkeypatch.setattr(store, "OBJECTS_MAX", 2)
    monkeypatch.setattr(search, "RESULTS_MAX", 2)

    async def scenario(served) -> None:
        assert " 200 " in await served.request("POST /studies", multipart(OBJECT, OBJECT))
        assert " 413 " in await served.request("POST /studies", multipart(OBJECT, OBJECT, OBJECT))
        assert " 431 " in await served.request("GET /studies", fields=f"A: {'a' * 33_000}\r\n")
        results = await served.request("GET /studies?limit=5")
        assert (results.count("0020000D"), "additional results" in results) == (2, True)

    serve(scenario)


def test_partly_deleted_study_is_partial_content(serve, monkeypatch) -> None:
    fields = {
        "StudyInstanceUID": "1.1",
        "SeriesInstanceUID": "1.1",
        "TransferSyntaxUID": "1.2.840.10008.1.2.1",
    }
    stored = [ArchivedDocument(id=f"1/{n}", fields={**fields, "SOPInstanceUID": f"1.{n}"}) for n in (3, 4)]
    monkeypatch.setattr(Intake, "read_archive", lambda _self, *, after: iter(() if after else stored))

    async def scenario(served) -> None:
        for _ in ("the index still has the object", "it has not"):
            reader, _writer = await served.open("GET /studies/1.1")
            head = (await reader.readuntil(b"\r\n\r\n")).decode()
            assert re.match(r"HTTP/1.1 206 .*Warning: .*have been deleted", head, re.DOTALL)

    serve(scenario)


def test_expired_object_is_not_found_and_leaves_the_index(serve) -> None:
    async def scenario(served) -> None:
        port = served.server.listener.bound[1]  # which the Host field of some clients lacks
        assert f"http://localhost:{port}/studies/1.3" in await served.request("GET /studies")
        assert " 404 " in await served.request("GET /studies/1.3")
        assert "/studies/1.3" not in await served.request("GET /studies")

    serve(scenario)


@reaches("drivers.dicomweb.server.holdings.INDEX_TIMEOUT_S")
def test_incomplete_index_gives_no_results(serve, monkeypatch) -> None:
    monkeypatch.setattr(holdings, "INDEX_TIMEOUT_S", 0.05)
    monkeypatch.setattr("drivers.dicom.index_updater.IndexUpdater.run", lambda *_: asyncio.Event().wait())

    async def scenario(served) -> None:
        assert "still being built" in await served.request("GET /studies")

    serve(scenario)


@reaches("gateway.aio.http.server_stream.SLOWEST_RATE_BYTES")
def test_clients_that_trickle_or_stop_reading_are_disconnected(serve) -> None:
    async def scenario(served) -> None:
        listener = served.server.listener
        await served.open("GET /studies/1.1")
        _, writer = await served.open("POST /studies", b"--cut\r\n\r\n", missing=1_000_000)
        await until(lambda: listener.accepted == 2)
        while listener.connections:
            if not writer.is_closing():
                writer.write(b"a")
            await asyncio.sleep(0.05)
        assert listener.accepted == 2

    serve(scenario, timeout="300ms")


def test_connection_is_closed_at_once_if_the_client_asks(serve, monkeypatch) -> None:
    monkeypatch.setattr("gateway.aio.http.server_stream.LINGER_S", 3600)

    async def scenario(served) -> None:
        reader, _ = await served.open("GET /studies")
        assert (await reader.read()).endswith(b"]")

    serve(scenario)


def test_tokens_without_tls_on_a_network_get_a_warning(tmp_path) -> None:
    def warnings(**keys) -> str:
        return " ".join(problem.found for problem in DicomWebSource(driver="dicomweb", **keys).weaknesses())

    clients = {"a": {"token_file": str(tmp_path / "token"), "may": ["store"]}}
    assert "unencrypted HTTP" in warnings(listen="0.0.0.0:8042", clients=clients)
    assert warnings(listen="127.0.0.1:8042", clients=clients) == ""
