"""Drivers report whole responses, which are stored within limits for as long as their documents."""

import asyncio
import sqlite3
from contextlib import closing

import msgspec
import pytest

from drivers.hl7.config import Hl7Destination as Model
from drivers.hl7.destination import Hl7Destination
from gateway.core.contracts.document_transport import ConfirmationFollows
from gateway.core.documents.document import Document
from gateway.core.errors import LinkError, StorageError
from gateway.features.documents.delivery.sender import wait_committed
from gateway.features.documents.records import LANE, StoredDocument
from gateway.features.documents.repair.reporting import ReportingDestination
from gateway.features.documents.storage import responses
from gateway.features.documents.storage.responses import FILE_NAME, ResponseStore
from gateway.features.documents.storage.side_database import gaps_of
from tests.drivers.fhir.rest import fhir_servers as fhir
from tests.drivers.hl7.http_rig import running_server
from tests.drivers.hl7.receivers import destination, message, outgoing, receiving
from tests.features.documents.service_rig import run
from tests.support.declared_limits import reaches


@pytest.fixture
def store(tmp_path):
    with closing(ResponseStore(tmp_path)) as store:
        yield store


def texts(store, number):
    return [response.text for response in store.read((1, number))[0]]


def dead_letter(store, number, at):
    document = Document.of("file", b"")
    store.add_record(StoredDocument(position=(1, at), origin=(1, number), document=document), ())


def test_a_response_lives_as_long_as_the_last_record_of_its_document(store):
    for number in (1, 2, 11):
        store.add((1, number), "lab", "text", time_ns=1)
    store.add_no_effect((1, 1), "lab", "a duplicate", record=(1, 1))
    dead_letter(store, 2, 12)
    for last, left in ((10, [2, 11]), (11, [2]), (12, [])):
        asyncio.run(store.maintain(((0, 0, 1, last),), 1 << 30))
        assert [number for number in (1, 2, 11) if texts(store, number)] == left
    assert store.no_effects(0) == []


def test_gaps_are_exactly_the_records_that_retention_deleted(tmp_path):
    async def work(service):
        store, ids = service.store, []
        for number in range(200):
            await wait_committed(store.put(Document.of("file", b"%200d" % number)), store)
            ids.append(store.journal.end(LANE))
            service.responses.add(ids[-1], "lab", "text", time_ns=1)
        store.configure([])
        store.discard_queue("lab")
        store.maintain()
        await service.responses.maintain(gaps_of(store.journal.segments(LANE)), 1 << 30)
        left = [stored.id for stored in store.documents()]
        assert 0 < len(left) < len(ids)
        assert [id_ for id_ in ids if service.responses.read(id_)[0]] == left

    run(tmp_path, work)


def test_the_size_limit_spares_dead_letters(store):
    dead_letter(store, 0, 500)
    for number in range(300):
        store.add((1, number), "lab", "x" * 10_000, time_ns=1)
    asyncio.run(store.maintain((), 8 << 20))
    assert [bool(texts(store, number)) for number in (0, 1, 299)] == [True, False, True]


@reaches(
    "gateway.features.documents.storage.responses.RESPONSE_BYTES_MAX",
    "gateway.features.documents.storage.responses.BUFFERED_BYTES_MAX",
    "gateway.features.documents.storage.responses.SHOWN_MAX",
)
def test_limits_are_reported(store, caplog):
    store.add((1, 1), "archive", "only", time_ns=1)
    for number in range(responses.SHOWN_MAX + 2):
        store.add((1, 1), "lab", str(number), time_ns=1)
    assert (texts(store, 1)[:2], store.read((1, 1))[1]) == (["only", "2"], 2)
    for number in range(2, 19):
        store.add((1, number), "lab", "x" * 2_000_000, time_ns=1)
    assert texts(store, 2) == ["x" * responses.RESPONSE_BYTES_MAX + "… (2000000 bytes)"]
    assert not texts(store, 18)
    assert "were not stored" in caplog.text


def test_a_newer_file_is_left_alone_and_stops_no_delivery(store, tmp_path):
    with closing(sqlite3.connect(tmp_path / FILE_NAME)) as database:
        database.execute("PRAGMA user_version = 2")
    store.add((1, 1), "lab", "text", time_ns=1)
    asyncio.run(store.settle(is_rejected=True))
    assert "found format version 2" in store.warnings[0]
    with pytest.raises(StorageError, match="version 2"):
        store.read((1, 1))
    (tmp_path / FILE_NAME).unlink()
    assert (texts(store, 1), store.warnings) == (["text"], ())


@pytest.mark.parametrize(("first", "reasons"), [(b"known", ["a duplicate"]), (b"new", [])])
def test_a_document_has_no_effect_only_if_no_part_of_any_attempt_has(tmp_path, first, reasons):
    parts = [first, b"down", b"known"]

    class Driver:
        async def send(self, part):
            if part.document.data == b"down":
                raise LinkError("down")
            if part.document.data == b"known":
                part.on_no_effect("a duplicate")

    async def work(service):
        reporting = ReportingDestination("lab", Driver(), service)

        async def send(_delivery):
            while parts:
                await reporting.send(outgoing(parts.pop(0), 1))

        await service.accept(Document.of("file", b"whole"), fields={})
        delivery = service.store.queues["lab"].read()
        with pytest.raises(LinkError):
            await reporting.deliver(send, delivery)
        await reporting.deliver(send, delivery)
        await service.responses.settle(is_rejected=False)
        assert [row[-1] for row in service.responses.no_effects(0)] == reasons

    run(tmp_path, work)


@pytest.mark.parametrize(("declared", "codec"), [("", "utf-8"), ("", "latin-1"), ("8859/2", "iso8859-2")])
def test_hl7_reports_a_rejection_that_follows_the_commit(declared, codec):
    rejection = f"MSH|^~\\&|||||||ACK|R|P|2.5||||||{declared}\rMSA|AE|C1\rERR|||207|E||||Müller unknown"
    callers, reported = [], []

    async def commit(caller, data):
        callers.append(caller)
        caller.acknowledge(data, "CA")

    async def work():
        document = outgoing(message(1, accept="AL", application="ER"))
        async with receiving(commit) as lab, destination(lab.port, timeout="60s") as sender:
            with pytest.raises(ConfirmationFollows) as later:
                await sender.send(msgspec.structs.replace(document, on_response=reported.append))
            callers[0].send_message(rejection.encode(codec))
            assert "ller" not in await later.value.answer

    asyncio.run(work())
    assert reported[0].endswith("\nMSA|CA|C1")
    assert reported[1:] == [rejection.replace("\r", "\n")]


def test_http_receivers_report_status_and_body():
    reported = []

    def reporting(document):
        return msgspec.structs.replace(document, on_response=reported.append)

    async def work():
        async with running_server(lambda _: (400, b"Doe is unknown")) as server:
            model = Model.model_validate({"driver": "hl7", "url": server.url})
            with closing(Hl7Destination(model)) as sender:
                await sender.send(reporting(outgoing(message(1))))
        for response in (None, fhir.StubResponse(422, fhir.outcome("invalid", "Doe is unknown"))):
            async with (
                fhir.serving(lambda _, fixed=response: fixed) as server,
                fhir.destination(server.port) as sender,
            ):
                await sender.send(reporting(fhir.outgoing(fhir.observation(1))))

    asyncio.run(work())
    assert [(text[:3], "Doe is unknown" in text) for text in reported] == [
        ("400", True),
        ("201", False),
        ("422", True),
    ]
