"""Files with several documents are split, and each document is stored once however often the
file is retried.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.core.errors import StorageFull
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.routes import Route
from gateway.features.documents.storage.store import Destination
from gateway.pipeline.plan.document_kinds import DocumentKinds
from tests.features.documents.service_rig import run, source_of

ONE, TWO, THREE = (b"MSH|^~\\&|A|B|||||ADT^A0%d|%d|P|2.5\rPID|||%d\r" % (n, n, n) for n in (1, 2, 3))


@pytest.mark.parametrize(
    ("data", "found"),
    [
        (ONE, [ONE]),
        (ONE + TWO + THREE, [ONE, TWO, THREE]),
        (b"FHS|^~\\&|A\rBHS|^~\\&|A\r" + ONE + TWO + b"BTS|2\rFTS|1\r", [ONE, TWO]),
        (b"\x0b" + ONE + b"\x1c\r\x0b" + TWO + b"\x1c\r", [ONE, TWO]),
        (b"\xef\xbb\xbf" + ONE.replace(b"\r", b"\r\n") + TWO, [ONE.replace(b"\r", b"\r\n"), TWO]),
        (b"MSH|^~\\&|A\rNTE|1|MSH|x\rNTE|2|see MSH|y\r", [b"MSH|^~\\&|A\rNTE|1|MSH|x\rNTE|2|see MSH|y\r"]),
        (ONE.removesuffix(b"\r") + b"\xef\xbb\xbf" + TWO, [ONE.removesuffix(b"\r"), TWO]),
        (b"rubbish", [b"rubbish"]),
    ],
)
def test_hl7_file_is_split_into_messages(data: bytes, found: list[bytes]) -> None:
    assert DocumentKinds()["hl7v2"].split(data) == found


def test_json_lines_are_split_but_multiline_json_is_not() -> None:
    for kind in (DocumentKinds()["fhir"], DocumentKinds()["json"]):
        assert kind.split(b'{"a": 1}\n\n{"a": 2}\r\n') == [b'{"a": 1}', b'{"a": 2}']
        for data in (b'{"a":\n1}', b'{"a": 1}\nrubbish', b"[1]\n[2]"):
            assert kind.split(data) == [data]


def test_file_retried_after_a_full_queue_is_stored_once(tmp_path: Path) -> None:
    async def work(service: DocumentService) -> None:
        source = source_of(service, "MSH-9.2")
        chunks = [ONE + TWO, THREE]
        with pytest.raises(StorageFull):
            await source.accept(chunks, may_be_several=True)
        assert service.status()[0].waiting == 2
        service.reload([Destination(name="lab")], [Route(to=("lab",))])
        await source.accept(chunks, may_be_several=True)  # the folder source retries the whole file
        await source.accept([THREE], may_be_several=True)  # a deliberate duplicate
        store, _ = service.require_open()
        assert [stored.label for stored in store.documents()] == [
            "ADT^A01 1 from B", "ADT^A02 2 from B", "ADT^A03 3 from B", "ADT^A03 3 from B",
        ]  # fmt: skip
        source.close()

    run(tmp_path, work, max_bytes=len(ONE + TWO) + 1)


def test_nothing_is_stored_if_one_part_of_a_file_is_rejected(tmp_path: Path) -> None:
    async def work(service: DocumentService) -> None:
        source = source_of(service, "MSH-9.2")
        large = b"NTE|" + b"x" * 300 + b"\r"  # through the spool
        with pytest.raises(ValueError, match="invalid delimiters"):
            await source.accept([ONE + large + b"MSH|||||||\r" + TWO], may_be_several=True)
        assert service.status()[0].waiting == 0
        assert (source.accepted, source.refused) == (0, 1)
        await source.accept([ONE + large + TWO], may_be_several=True)
        assert service.status()[0].waiting == 2
        source.close()

    run(tmp_path, work)


def test_retrying_the_rest_of_a_file_does_not_repeat_its_rejected_part(tmp_path: Path) -> None:
    async def work(service: DocumentService) -> None:
        source = source_of(service)
        with pytest.raises(StorageFull):
            await source.accept([ONE + TWO], may_be_several=True)
        store, _ = service.require_open()
        queue = store.queues["lab"]
        store.settle(queue, queue.read(), "AE")
        await source.accept([ONE + TWO], may_be_several=True)
        assert [delivery.stored.document.data for delivery in queue.each_waiting()] == [TWO]
        source.close()

    run(tmp_path, work, max_bytes=len(ONE))


@pytest.mark.parametrize(
    ("data", "stored"),
    [
        (b"FHS|^~\\&|A\rBHS|^~\\&|A\r" + ONE + b"BTS|1\rFTS|1\r", ONE),
        (b"BHS|^~\\&|A\r" + ONE, ONE),
        (b"\xef\xbb\xbf" + ONE, b"\xef\xbb\xbf" + ONE),
    ],
    ids=["file", "batch", "no batch"],
)
def test_the_only_message_of_a_batch_is_stored_without_its_envelope(
    tmp_path: Path, data: bytes, stored: bytes
) -> None:
    async def work(service: DocumentService) -> None:
        source, store = source_of(service, "MSH-9.2"), service.require_open()[0]
        with pytest.raises(ValueError, match="outside the messages"):
            await source.accept([b"BHS|^~\\&|A\r" + TWO + b"BTS|1\rOBX|1\r"], may_be_several=True)
        await source.accept([data], may_be_several=True)
        assert [store.spool.read(item.document) for item in store.documents()] == [stored]
        source.close()

    run(tmp_path, work)
