"""Many objects of one study: how often it is written, and what becomes of them if that fails."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Sequence

import pytest

from drivers.fhir.study_batcher import StudyBatcher, study_bundle
from gateway.core.document_transport import ConfirmationFollows
from gateway.core.errors import LinkError
from tests.virtual_time import run

PATIENT = {"resourceType": "Patient", "identifier": [{"system": "urn:mrn", "value": "4711"}]}


def bundle(number: int, study: str = "1.2.3", **more: object) -> bytes:
    """As the map `study-to-fhir` writes it of one object."""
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
    """Takes longer the larger the study is."""

    def __init__(self) -> None:
        self.objects: set[str] = set()
        self.wrong: set[str] = set()
        self.written = 0  # objects of all that was written
        self.is_down = False
        self.got: list[int] = []

    async def write(self, data: bytes, documents: Sequence[str]) -> str | None:
        await asyncio.sleep(0.001 * len(self.objects))
        if self.is_down:
            raise LinkError("it is down")
        study = json.loads(data)["entry"][1]["resource"]
        found = {one["uid"] for series in study["series"] for one in series["instance"]}
        assert len(found) == len(documents)
        self.got.append(len(found))
        if found & self.wrong:
            return "it is wrong"
        self.objects |= found
        self.written += len(self.objects)
        return None


async def at_once(work: Callable[[], bytes]) -> bytes:
    return work()


async def answer_of(gathering: StudyBatcher, data: bytes, name: str) -> Awaitable[str | None] | str | None:
    found = study_bundle(data)
    assert found is not None
    try:
        return await gathering.send(found, data, name)
    except ConfirmationFollows as later:
        return later.answer


async def settled(answers: Sequence[object]) -> list[object]:
    return [await one if isinstance(one, asyncio.Future) else one for one in answers]


def written_for(count: int, *, every_s: float) -> int:
    """Objects in all that is written for a study of so many."""

    async def main() -> int:
        server = Server()
        gathering = StudyBatcher(server.write, at_once)
        answers = []
        for number in range(count):
            answers.append(await answer_of(gathering, bundle(number), str(number)))
            await asyncio.sleep(every_s)
        assert await settled(answers) == [None] * count
        assert len(server.objects) == count
        gathering.close()
        return server.written

    return run(main())


@pytest.mark.long
@pytest.mark.parametrize("every_s", [0.0, 0.01, 0.1])
def test_the_work_for_a_study_grows_with_its_size_and_not_with_the_square(every_s: float) -> None:
    small, large = (written_for(count, every_s=every_s) for count in (500, 2000))
    assert small < 500 * 500 / 10  # one by one it would be half of the square
    assert large < small * 8


def test_an_object_that_comes_alone_does_not_wait() -> None:
    async def main() -> None:
        server = Server()
        gathering = StudyBatcher(server.write, at_once)
        assert await answer_of(gathering, bundle(1), "1") is None
        assert await answer_of(gathering, bundle(1, "1.2.4"), "2") is None  # another study
        await asyncio.sleep(5)
        assert await answer_of(gathering, bundle(2), "3") is None
        assert server.got == [1, 1, 1]

    run(main())


def test_while_the_server_is_down_all_are_sent_again() -> None:
    async def main() -> None:
        server = Server()
        gathering = StudyBatcher(server.write, at_once)
        answers = [await answer_of(gathering, bundle(number), str(number)) for number in range(5)]
        server.is_down = True
        for one in answers[1:]:
            with pytest.raises(LinkError, match="down"):
                await one
        await asyncio.sleep(0)
        with pytest.raises(LinkError, match="down"):  # it is tried at once, and the queue says why it waits
            await answer_of(gathering, bundle(1), "1")
        server.is_down = False
        again = [await answer_of(gathering, bundle(number), str(number)) for number in range(1, 5)]
        assert await settled(again) == [None] * 4
        assert len(server.objects) == 5

    run(main())


def test_one_that_is_wrong_is_found_among_many() -> None:
    async def main() -> None:
        server = Server()
        server.wrong = {"1.2.3.1.37"}
        gathering = StudyBatcher(server.write, at_once)
        answers = [await answer_of(gathering, bundle(number), str(number)) for number in range(100)]
        found = await settled(answers)
        assert [number for number, refusal in enumerate(found) if refusal] == [37]
        assert len(server.got) < 20

    run(main())


def test_what_closes_leaves_nobody_waiting() -> None:
    async def main() -> None:
        gathering = StudyBatcher(Server().write, at_once)
        _, second = [await answer_of(gathering, bundle(number), str(number)) for number in range(2)]
        gathering.close()
        with pytest.raises(LinkError, match="closes"):
            await second

    run(main())


def test_only_bundles_that_differ_in_their_objects_go_together() -> None:
    first, second = study_bundle(bundle(1)), study_bundle(bundle(2, modality=[{"code": "CT"}]))
    assert first is not None
    assert second is not None
    assert first.key == second.key
    for other in (bundle(2, "1.2.4"), bundle(2, description="Head"), bundle(2).replace(b"4711", b"4712")):
        found = study_bundle(other)
        assert found is not None
        assert found.key != first.key
    for other in (
        b"{",
        b'{"resourceType": "ImagingStudy"}',
        bundle(1).replace(b"ifNoneExist", b"other"),
        bundle(1).replace(b"POST", b"PUT"),
        bundle(1).replace(b"transaction", b"batch"),
        bundle(1).replace(b"urn:dicom:uid", b"urn:other:uid"),
    ):
        assert study_bundle(other) is None
