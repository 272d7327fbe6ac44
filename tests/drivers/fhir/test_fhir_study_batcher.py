"""Batching the objects of one study: how often the study is written, and what happens if a write fails."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Sequence

import pytest

from drivers.fhir.study_batcher import StudyBatcher, study_bundle
from gateway.core.contracts.document_transport import ConfirmationFollows
from gateway.core.errors import LinkError
from tests.support.virtual_time import run

PATIENT = {"resourceType": "Patient", "identifier": [{"system": "urn:mrn", "value": "4711"}]}


def bundle(number: int, study: str = "1.2.3", **more: object) -> bytes:
    """Return a bundle like the one that the `study-to-fhir` map writes for one object."""
    link = f"urn:uuid:{number:08}-0000-4000-8000-000000000000"
    resource = {
        "resourceType": "ImagingStudy", "status": "available", "subject": {"reference": link},
        "identifier": [{"system": "urn:dicom:uid", "value": f"urn:oid:{study}"}],
        "series": [{"uid": f"{study}.1", "instance": [{"uid": f"{study}.1.{number}"}]}], **more,
    }  # fmt: skip
    entries = [
        {"fullUrl": link, "resource": PATIENT},
        {"fullUrl": link.replace("0000-4", "0001-4"), "resource": resource},
    ]
    for entry in entries:
        kind = entry["resource"]["resourceType"]
        entry["request"] = {"method": "POST", "url": kind, "ifNoneExist": f"identifier={kind}"}
    return json.dumps({"resourceType": "Bundle", "type": "transaction", "entry": entries}).encode()


class Server:
    """A server whose response time grows with the size of the study."""

    def __init__(self) -> None:
        self.objects: set[str] = set()
        self.wrong: set[str] = set()
        self.written = 0  # total of the study's size over all writes
        self.is_down = False
        self.got: list[int] = []

    async def write(self, data: bytes, documents: Sequence[str]) -> str | None:
        await asyncio.sleep(0.001 * len(self.objects))
        if self.is_down:
            raise LinkError("it is down")
        study = json.loads(data)["entry"][1]["resource"]
        uids = {instance["uid"] for series in study["series"] for instance in series["instance"]}
        assert len(uids) == len(documents)
        self.got.append(len(uids))
        if uids & self.wrong:
            return "it is wrong"
        self.objects |= uids
        self.written += len(self.objects)
        return None


async def at_once(work: Callable[[], bytes]) -> bytes:
    return work()


async def send_document(
    gathering: StudyBatcher, data: bytes, name: str
) -> Awaitable[str | None] | str | None:
    parsed = study_bundle(data)
    assert parsed is not None
    try:
        return await gathering.send(parsed, data, name)
    except ConfirmationFollows as later:
        return later.answer


async def await_results(results: Sequence[object]) -> list[object]:
    return [await result if isinstance(result, asyncio.Future) else result for result in results]


def count_written(count: int, *, every_s: float) -> int:
    """Return the total number of objects written for a study of `count` objects."""

    async def main() -> int:
        server = Server()
        gathering = StudyBatcher(server.write, at_once)
        results = []
        for number in range(count):
            results.append(await send_document(gathering, bundle(number), str(number)))
            await asyncio.sleep(every_s)
        assert await await_results(results) == [None] * count
        assert len(server.objects) == count
        gathering.close()
        return server.written

    return run(main())


@pytest.mark.integration
@pytest.mark.parametrize("every_s", [0.0, 0.01, 0.1])
def test_work_for_a_study_is_not_quadratic(every_s: float) -> None:
    small, large = (count_written(count, every_s=every_s) for count in (500, 2000))
    assert small < 500 * 500 / 10  # writing one by one would cost half the square
    assert large < small * 8


def test_single_object_is_sent_without_delay() -> None:
    async def main() -> None:
        server = Server()
        gathering = StudyBatcher(server.write, at_once)
        assert await send_document(gathering, bundle(1), "1") is None
        assert await send_document(gathering, bundle(1, "1.2.4"), "2") is None  # another study
        await asyncio.sleep(5)
        assert await send_document(gathering, bundle(2), "3") is None
        assert server.got == [1, 1, 1]

    run(main())


def test_all_objects_are_retried_when_the_server_is_down() -> None:
    async def main() -> None:
        server = Server()
        gathering = StudyBatcher(server.write, at_once)
        results = [await send_document(gathering, bundle(number), str(number)) for number in range(5)]
        server.is_down = True
        for result in results[1:]:
            with pytest.raises(LinkError, match="down"):
                await result
        await asyncio.sleep(0)
        # it is tried at once, so that the queue reports why it waits
        with pytest.raises(LinkError, match="down"):
            await send_document(gathering, bundle(1), "1")
        server.is_down = False
        retried = [await send_document(gathering, bundle(number), str(number)) for number in range(1, 5)]
        assert await await_results(retried) == [None] * 4
        assert len(server.objects) == 5

    run(main())


def test_invalid_object_is_isolated_in_a_batch() -> None:
    async def main() -> None:
        server = Server()
        server.wrong = {"1.2.3.1.37"}
        gathering = StudyBatcher(server.write, at_once)
        results = [await send_document(gathering, bundle(number), str(number)) for number in range(100)]
        outcomes = await await_results(results)
        assert [number for number, rejection in enumerate(outcomes) if rejection] == [37]
        assert len(server.got) < 20

    run(main())


def test_close_fails_pending_objects() -> None:
    async def main() -> None:
        gathering = StudyBatcher(Server().write, at_once)
        _, second = [await send_document(gathering, bundle(number), str(number)) for number in range(2)]
        gathering.close()
        with pytest.raises(LinkError, match="is closing"):
            await second

    run(main())


def test_only_bundles_that_differ_in_their_objects_are_batched() -> None:
    first, second = study_bundle(bundle(1)), study_bundle(bundle(2, modality=[{"code": "CT"}]))
    assert first is not None
    assert second is not None
    assert first.key == second.key
    for other in (bundle(2, "1.2.4"), bundle(2, description="Head"), bundle(2).replace(b"4711", b"4712")):
        parsed = study_bundle(other)
        assert parsed is not None
        assert parsed.key != first.key
    for other in (
        b"{",
        b'{"resourceType": "ImagingStudy"}',
        bundle(1).replace(b"ifNoneExist", b"other"),
        bundle(1).replace(b"POST", b"PUT"),
        bundle(1).replace(b"transaction", b"batch"),
        bundle(1).replace(b"urn:dicom:uid", b"urn:other:uid"),
    ):
        assert study_bundle(other) is None
