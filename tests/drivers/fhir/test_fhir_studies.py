"""Objects of a DICOM study become one ImagingStudy that names them all."""

from __future__ import annotations

import asyncio
import json
from collections import deque
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import msgspec
import pytest

from drivers.dicom.documents import KIND
from drivers.fhir import study_batcher
from drivers.fhir.config import FhirDestination
from drivers.fhir.rest import delivery
from drivers.fhir.rest.destinations import make_destination
from drivers.fhir.server.keeping import KeepingDestination
from drivers.fhir.server.queries import read_query
from drivers.fhir.server.store import ResourceStore
from drivers.fhir.studies import OTHER_PATIENT
from drivers.fhir.validation import validate
from gateway.config.documents import load_document_map
from gateway.core.document import Document
from gateway.core.document_transport import ConfirmationFollows, DocumentDestination
from gateway.core.errors import LinkError
from gateway.pipeline.maps.document_cases import PatientsOfCase
from gateway.pipeline.plan.documents import document_translator
from tests.drivers.fhir.rest.fhir_servers import Asked, Said, destination, outcome, outgoing, serving
from tests.drivers.fhir.updates.update_rig import Server

MAP = Path(__file__).parents[3] / "translation_maps" / "documents" / "dicom" / "study-to-fhir.yaml"
OBJECTS = [("1", "CT", "1"), ("1", "CT", "2"), ("2", "SR", "0"), ("1", "CT", "3")]  # series, modality, number
EXPECTED = {"1": ["1", "2", "3"], "2": ["0"]}


def bundles() -> list[bytes]:
    translate = document_translator(load_document_map(MAP), gateway="gw", site="", patients=PatientsOfCase())
    written = []
    for series, modality, number in OBJECTS:
        attributes = {
            "PatientID": "4711", "StudyInstanceUID": "1.2.3", "Modality": modality, "SeriesNumber": series,
            "SeriesInstanceUID": f"1.2.3.{series}", "SOPInstanceUID": f"1.2.3.{series}.{number}",
            "SOPClassUID": "1.2.840.10008.5.1.4.1.1.2", "InstanceNumber": number,
        }  # fmt: skip
        (one,) = translate.forward(Document.of("dicom", KIND.example(attributes)))
        written.append(one.document.data or b"")
    return written


def check(study: dict[str, Any]) -> None:
    found = {
        one["uid"].removeprefix("1.2.3."): sorted(str(each["number"]) for each in one["instance"])
        for one in study["series"]
    }
    assert found == EXPECTED
    assert [one["numberOfInstances"] for one in study["series"]] == [3, 1]
    assert (study["numberOfSeries"], study["numberOfInstances"]) == (2, 4)
    assert [one["code"] for one in study["modality"]] == ["CT", "SR"]
    findings = validate(json.dumps(study).encode()).findings
    assert [one for one in findings if not one.is_warning] == []


@pytest.fixture(autouse=True)
def _brief_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(study_batcher, "PAUSE_S", 0.02)
    monkeypatch.setattr(study_batcher, "PAUSE_FACTOR", 0)
    monkeypatch.setattr(delivery, "SETTLE_S", 0.02)


async def arrived(one: DocumentDestination, documents: Iterable[bytes]) -> list[str | None]:
    """As a queue does it: each until it has arrived."""
    waiting = deque(outgoing(data, number) for number, data in enumerate(documents))
    said, unconfirmed = [], []
    while waiting or unconfirmed:
        document, answer = (waiting.popleft(), None) if waiting else unconfirmed.pop(0)
        try:
            said.append(await (one.send(document) if answer is None else answer))
        except ConfirmationFollows as later:
            unconfirmed.append((document, later.answer))
        except LinkError:
            waiting.appendleft(msgspec.structs.replace(document, may_be_repeated=True))
    return said


@pytest.mark.parametrize("lost", [set(), {1}, {2}, {3}, {4}, {1, 3, 5}])
def test_a_study_at_a_server_grows_also_if_answers_are_lost(lost: set[int]) -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port) as one:
            server.cut_after = lost
            assert await arrived(one, [*bundles(), bundles()[0]]) == [None] * 5
            (study,) = server.of("ImagingStudy")
            check(study)
            assert study["meta"]["versionId"] == "2"  # one object, and then all others together

    asyncio.run(work())


def test_one_object_that_is_refused_holds_up_no_other() -> None:
    def refuse(asked: Asked) -> Said | None:
        return Said(422, outcome("invalid")) if b"1.2.3.1.2" in asked.body else None

    async def work() -> None:
        async with serving(refuse) as server, destination(server.port) as one:
            said = await arrived(one, bundles())
            assert sorted(map(bool, said)) == [False] * 3 + [True]
            (study,) = server.of("ImagingStudy")
            instances = {each["uid"] for series in study["series"] for each in series["instance"]}
            assert instances == {"1.2.3.1.1", "1.2.3.1.3", "1.2.3.2.0"}

    asyncio.run(work())


def test_objects_that_overtake_each_other_are_all_there() -> None:
    """Each connection adds to the version that it has seen."""

    async def work() -> None:
        async with serving() as server, destination(server.port, connections=4) as one:
            sent = [arrived(one, [data]) for data in bundles()]
            assert await asyncio.gather(*sent) == [[None]] * 4
            (study,) = server.of("ImagingStudy")
            assert study["numberOfInstances"] == 4

    asyncio.run(work())


def test_what_a_server_knows_better_stays() -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port) as one:
            first, second, *_ = bundles()
            assert await arrived(one, [first]) == [None]
            (study,) = server.of("ImagingStudy")
            study |= {"description": "Head", "numberOfInstances": 90}
            assert await arrived(one, [second]) == [None]
            (study,) = server.of("ImagingStudy")
            assert (study["description"], study["numberOfInstances"]) == ("Head", 90)
            assert len(study["series"][0]["instance"]) == 2

    asyncio.run(work())


def test_a_study_that_is_there_twice_holds_nothing_up() -> None:
    """Servers that ignore conditions say 200 or 201 as they like."""

    async def work() -> None:
        async with serving() as server, destination(server.port) as one:
            first, second, *_ = bundles()
            assert await arrived(one, [first]) == [None]
            (study,) = server.of("ImagingStudy")
            server.resources["ImagingStudy/twin"] = {**study, "id": "twin"}
            server.instead = lambda asked: Said(200, {"resourceType": "Bundle"}) if asked.body else None
            (refusal,) = await arrived(one, [second])
            assert "several resources" in (refusal or "")

    asyncio.run(work())


def test_the_gateways_own_server_shows_the_same(tmp_path: Path) -> None:
    async def work() -> list[str | None]:
        one = make_destination(FhirDestination.model_validate({"driver": "fhir", "serve": True}))
        assert isinstance(one, KeepingDestination)
        one.store_in(tmp_path)
        try:
            return await arrived(one, [*bundles(), bundles()[0]])
        finally:
            one.close()

    assert asyncio.run(work()) == [None] * 5
    store = ResourceStore(tmp_path / "fhir")
    (study,) = store.search(read_query("ImagingStudy", "", is_lenient=False)).resources
    check(json.loads(study.content))
    store.close()


def test_an_object_never_joins_the_study_of_another_patient(tmp_path: Path) -> None:
    first, second, third, _ = bundles()
    documents = [first, second.replace(b"4711", b"815"), third]

    server = Server()
    assert [server.send(one) for one in documents] == [[None], [OTHER_PATIENT], [None]]
    assert server.of("ImagingStudy")[0]["numberOfInstances"] == 2

    async def work() -> None:
        own = make_destination(FhirDestination.model_validate({"driver": "fhir", "serve": True}))
        assert isinstance(own, KeepingDestination)
        own.store_in(tmp_path)
        try:
            assert await arrived(own, documents) == [None, OTHER_PATIENT, None]
        finally:
            own.close()

    asyncio.run(work())
