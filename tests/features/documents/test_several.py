"""Files with several documents: taken apart, each stored once however often the file comes."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.core.errors import StorageFull
from gateway.features.documents.router import DocumentService
from gateway.features.documents.routes import Route
from gateway.features.documents.store import Destination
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
def test_messages_of_a_file_are_told_apart(data: bytes, found: list[bytes]) -> None:
    assert DocumentKinds()["hl7v2"].split(data) == found


def test_objects_on_lines_are_told_apart_and_one_over_several_lines_is_not() -> None:
    for kind in (DocumentKinds()["fhir"], DocumentKinds()["json"]):
        assert kind.split(b'{"a": 1}\n\n{"a": 2}\r\n') == [b'{"a": 1}', b'{"a": 2}']
        for whole in (b'{"a":\n1}', b'{"a": 1}\nrubbish', b"[1]\n[2]"):
            assert kind.split(whole) == [whole]


def test_a_file_that_found_no_room_for_all_of_it_is_stored_once(tmp_path: Path) -> None:
    async def work(service: DocumentService) -> None:
        source = source_of(service, "MSH-9.2")
        whole = [ONE + TWO, THREE]
        with pytest.raises(StorageFull):
            await source.accept(whole, may_be_several=True)
        assert service.status()[0].waiting == 2
        service.reload([Destination(name="lab")], [Route(to=("lab",))])
        await source.accept(whole, may_be_several=True)  # as the folder does it: with all of it
        await source.accept([THREE], may_be_several=True)  # the same once more, on purpose
        store, _ = service.opened()
        assert [one.label for one in store.documents()] == [
            "ADT^A01 1 from B", "ADT^A02 2 from B", "ADT^A03 3 from B", "ADT^A03 3 from B",
        ]  # fmt: skip
        source.close()

    run(tmp_path, work, max_bytes=len(ONE + TWO) + 1)


def test_nothing_is_stored_of_a_file_with_a_part_that_is_refused(tmp_path: Path) -> None:
    async def work(service: DocumentService) -> None:
        source = source_of(service, "MSH-9.2")
        large = b"NTE|" + b"x" * 300 + b"\r"  # through the spool
        with pytest.raises(ValueError, match="no delimiters"):
            await source.accept([ONE + large + b"MSH|||||||\r" + TWO], may_be_several=True)
        assert service.status()[0].waiting == 0
        assert (source.accepted, source.refused) == (0, 1)
        await source.accept([ONE + large + TWO], may_be_several=True)
        assert service.status()[0].waiting == 2
        source.close()

    run(tmp_path, work)


def test_retrying_the_rest_of_a_file_does_not_repeat_its_refused_part(tmp_path: Path) -> None:
    async def work(service: DocumentService) -> None:
        source = source_of(service)
        with pytest.raises(StorageFull):
            await source.accept([ONE + TWO], may_be_several=True)
        store, _ = service.opened()
        queue = store.queues["lab"]
        store.refuse(queue, queue.read(), "AE")
        await source.accept([ONE + TWO], may_be_several=True)
        assert [one.stored.document.data for one in queue.each_waiting()] == [TWO]
        source.close()

    run(tmp_path, work, max_bytes=len(ONE))
