"""Resources that are judged before a server gets them."""

from __future__ import annotations

import asyncio
import json
import logging
from pathlib import Path

import pytest
from pydantic import ValidationError

from drivers.fhir.config import FhirDestination
from gateway.core.errors import LinkError
from tests.drivers.fhir.rest.fhir_servers import destination, observation, outgoing, serving
from tests.drivers.fhir.validation.valid_samples import PROFILE, URL

WRONG = {"resourceType": "Patient", "gender": "Doe", "Doe": 1, "contact": [{"gender": "male"}]}
CODES = "required binding http://hl7.org/fhir/ValueSet/administrative-gender|4.0.1"
REASONS = (f"{CODES} at Patient.gender", "unknown element at Patient", "pat-1 at Patient.contact")


def test_a_resource_with_errors_is_not_sent_and_says_rules_and_places(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port, validate="refuse") as one:
            one.store_in(tmp_path)
            refusal = await one.send(outgoing(WRONG, 7))
            assert refusal == f"not sent: {'; '.join(REASONS)}[0]"
            assert server.asked == []
            assert await one.send(outgoing(observation(1), 8)) is None
            assert len(server.resources) == 1
            assert one.counters == {"broke a rule, not sent": 1}
        (kept,) = (tmp_path / "fhir" / "refusals").iterdir()
        said = json.loads(kept.read_bytes())
        assert "'Doe'" in said["issue"][0]["diagnostics"]  # for whoever may read it

    asyncio.run(work())


def test_a_resource_with_errors_is_sent_and_each_kind_is_told_once(caplog: pytest.LogCaptureFixture) -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port, validate="report") as one:
            server.cut_after = {1}
            with pytest.raises(LinkError):
                await one.send(outgoing(WRONG, 1))
            for number in (1, 2):
                assert await one.send(outgoing(WRONG, number, again=number == 1)) is None
            assert len(server.resources) == 2
            assert one.counters == {"broke a rule, sent": 2}

    with caplog.at_level(logging.WARNING, "gateway.documents"):
        asyncio.run(work())
    told = [one for one in caplog.records if one.name == "gateway.documents"]
    assert [one.reason for one in told] == list(REASONS)


def test_users_profiles_count_and_a_package_that_is_missing_loses_nothing(tmp_path: Path) -> None:
    package = tmp_path / "identified-patient.json"
    patient: dict[str, object] = {"resourceType": "Patient", "gender": "male"}

    async def work() -> None:
        keys = {"validate": "refuse", "packages": [str(package)], "profiles": [URL]}
        async with serving() as server, destination(server.port, **keys) as one:
            with pytest.raises(LinkError, match="cannot be judged"):
                await one.send(outgoing(patient))
            package.write_text(json.dumps(PROFILE))
            assert await one.send(outgoing(patient)) == (
                f"not sent: min 1 of Patient.identifier in {URL} at Patient.identifier"
            )
            patient["identifier"] = [{"system": "urn:oid:1.2", "value": "1"}]
            assert await one.send(outgoing(patient)) is None

    asyncio.run(work())


def test_without_the_key_resources_are_sent_as_they_are() -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port) as one:
            assert await one.send(outgoing(WRONG)) is None
            assert len(server.resources) == 1

    asyncio.run(work())


def test_profiles_without_validate_are_a_fault() -> None:
    found = FhirDestination.model_validate({"driver": "fhir", "url": "https://a.example", "profiles": [URL]})
    assert [one.path for one in found.problems()] == [("profiles",)]
    with pytest.raises(ValidationError):
        FhirDestination.model_validate({"driver": "fhir", "url": "https://a.example", "validate": "maybe"})
