"""The objects of a DICOM study become one ImagingStudy that lists them all."""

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
from drivers.fhir.server.local_destination import LocalStoreDestination
from drivers.fhir.server.queries import read_query
from drivers.fhir.server.store import ResourceStore
from drivers.fhir.studies import OTHER_PATIENT
from drivers.fhir.validation import validate
from gateway.config.mapfiles.documents import load_document_map
from gateway.core.contracts.document_transport import ConfirmationFollows, DocumentDestination
from gateway.core.documents.document import Document
from gateway.core.errors import LinkError
from gateway.pipeline.maps.document_cases import PatientsOfCase
from gateway.pipeline.plan.documents import document_translator
from tests.drivers.fhir.rest.fhir_servers import (
    ReceivedRequest,
    StubResponse,
    destination,
    outcome,
    outgoing,
    serving,
)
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
        (output,) = translate.forward(Document.of("dicom", KIND.example(attributes)))
        written.append(output.document.data or b"")
    return written


def check(study: dict[str, Any]) -> None:
    numbers = {
        series["uid"].removeprefix("1.2.3."): sorted(
            str(instance["number"]) for instance in series["instance"]
        )
        for series in study["series"]
    }
    assert numbers == EXPECTED
    assert [series["numberOfInstances"] for series in study["series"]] == [3, 1]
    assert (study["numberOfSeries"], study["numberOfInstances"]) == (2, 4)
    assert [modality["code"] for modality in study["modality"]] == ["CT", "SR"]
    findings = validate(json.dumps(study).encode()).findings
    assert [finding for finding in findings if not finding.is_warning] == []


@pytest.fixture(autouse=True)
def _brief_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(study_batcher, "PAUSE_S", 0.02)
    monkeypatch.setattr(study_batcher, "PAUSE_FACTOR", 0)
    monkeypatch.setattr(delivery, "RESEND_DELAY_S", 0.02)


async def deliver_documents(client: DocumentDestination, documents: Iterable[bytes]) -> list[str | None]:
    """Send each document until it is accepted or rejected, as a queue does."""
    waiting = deque(outgoing(data, number) for number, data in enumerate(documents))
    results, unconfirmed = [], []
    while waiting or unconfirmed:
        document, confirmation = (waiting.popleft(), None) if waiting else unconfirmed.pop(0)
        try:
            results.append(await (client.send(document) if confirmation is None else confirmation))
        except ConfirmationFollows as later:
            unconfirmed.append((document, later.answer))
        except LinkError:
            waiting.appendleft(msgspec.structs.replace(document, may_be_repeated=True))
    return results


@pytest.mark.parametrize("lost", [set(), {1}, {2}, {3}, {4}, {1, 3, 5}])
def test_study_grows_even_if_responses_are_lost(lost: set[int]) -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port) as client:
            server.cut_after = lost
            assert await deliver_documents(client, [*bundles(), bundles()[0]]) == [None] * 5
            (study,) = server.resources_of_type("ImagingStudy")
            check(study)
            assert study["meta"]["versionId"] == "2"  # the first object, then all others together

    asyncio.run(work())


def test_rejected_object_does_not_block_the_others() -> None:
    def refuse(request: ReceivedRequest) -> StubResponse | None:
        return StubResponse(422, outcome("invalid")) if b"1.2.3.1.2" in request.body else None

    async def work() -> None:
        async with serving(refuse) as server, destination(server.port) as client:
            results = await deliver_documents(client, bundles())
            assert sorted(map(bool, results)) == [False] * 3 + [True]
            (study,) = server.resources_of_type("ImagingStudy")
            instances = {instance["uid"] for series in study["series"] for instance in series["instance"]}
            assert instances == {"1.2.3.1.1", "1.2.3.1.3", "1.2.3.2.0"}

    asyncio.run(work())


def test_concurrent_objects_all_reach_the_study() -> None:
    """Each connection adds to the version that it last read."""

    async def work() -> None:
        async with serving() as server, destination(server.port, connections=4) as client:
            sent = [deliver_documents(client, [data]) for data in bundles()]
            assert await asyncio.gather(*sent) == [[None]] * 4
            (study,) = server.resources_of_type("ImagingStudy")
            assert study["numberOfInstances"] == 4

    asyncio.run(work())


def test_values_set_by_the_server_are_preserved() -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port) as client:
            first, second, *_ = bundles()
            assert await deliver_documents(client, [first]) == [None]
            (study,) = server.resources_of_type("ImagingStudy")
            study |= {"description": "Head", "numberOfInstances": 90}
            assert await deliver_documents(client, [second]) == [None]
            (study,) = server.resources_of_type("ImagingStudy")
            assert (study["description"], study["numberOfInstances"]) == ("Head", 90)
            assert len(study["series"][0]["instance"]) == 2

    asyncio.run(work())


def test_duplicate_study_does_not_block_the_queue() -> None:
    """Servers that ignore conditions may respond with either 200 or 201."""

    async def work() -> None:
        async with serving() as server, destination(server.port) as client:
            first, second, *_ = bundles()
            assert await deliver_documents(client, [first]) == [None]
            (study,) = server.resources_of_type("ImagingStudy")
            server.resources["ImagingStudy/twin"] = {**study, "id": "twin"}
            server.instead = lambda request: (
                StubResponse(200, {"resourceType": "Bundle"}) if request.body else None
            )
            (rejection,) = await deliver_documents(client, [second])
            assert "several resources" in (rejection or "")

    asyncio.run(work())


def test_built_in_server_builds_the_same_study(tmp_path: Path) -> None:
    async def work() -> list[str | None]:
        client = make_destination(FhirDestination.model_validate({"driver": "fhir", "serve": True}))
        assert isinstance(client, LocalStoreDestination)
        client.set_state_dir(tmp_path)
        try:
            return await deliver_documents(client, [*bundles(), bundles()[0]])
        finally:
            client.close()

    assert asyncio.run(work()) == [None] * 5
    store = ResourceStore(tmp_path / "fhir")
    (study,) = store.search(read_query("ImagingStudy", "", is_lenient=False)).resources
    check(json.loads(study.content))
    store.close()


def test_an_object_never_joins_the_study_of_another_patient(tmp_path: Path) -> None:
    first, second, third, _ = bundles()
    documents = [first, second.replace(b"4711", b"815"), third]

    server = Server()
    assert [server.send(document) for document in documents] == [[None], [OTHER_PATIENT], [None]]
    assert server.resources_of_type("ImagingStudy")[0]["numberOfInstances"] == 2

    async def work() -> None:
        built_in = make_destination(FhirDestination.model_validate({"driver": "fhir", "serve": True}))
        assert isinstance(built_in, LocalStoreDestination)
        built_in.set_state_dir(tmp_path)
        try:
            assert await deliver_documents(built_in, documents) == [None, OTHER_PATIENT, None]
        finally:
            built_in.close()

    asyncio.run(work())
