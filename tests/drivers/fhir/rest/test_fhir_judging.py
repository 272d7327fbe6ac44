"""Validation of resources before they are sent to a server."""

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


def test_invalid_resource_is_rejected_with_rules_and_paths(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port, validate="refuse") as client:
            client.set_state_dir(tmp_path)
            rejection = await client.send(outgoing(WRONG, 7))
            assert rejection == f"not sent: {'; '.join(REASONS)}[0]"
            assert server.asked == []
            assert await client.send(outgoing(observation(1), 8)) is None
            assert len(server.resources) == 1
            assert client.counters == {"broke a rule, not sent": 1}
        (stored,) = (tmp_path / "fhir" / "refusals").iterdir()
        outcome = json.loads(stored.read_bytes())
        assert "'Doe'" in outcome["issue"][0]["diagnostics"]  # only for users who may read the file

    asyncio.run(work())


def test_invalid_resource_is_sent_and_each_kind_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port, validate="report") as client:
            server.cut_after = {1}
            with pytest.raises(LinkError):
                await client.send(outgoing(WRONG, 1))
            for number in (1, 2):
                assert await client.send(outgoing(WRONG, number, again=number == 1)) is None
            assert len(server.resources) == 2
            assert client.counters == {"broke a rule, sent": 2}

    with caplog.at_level(logging.WARNING, "gateway.documents"):
        asyncio.run(work())
    records = [record for record in caplog.records if record.name == "gateway.documents"]
    assert [record.reason for record in records] == list(REASONS)


def test_custom_profiles_apply_and_missing_package_loses_nothing(tmp_path: Path) -> None:
    package = tmp_path / "identified-patient.json"
    patient: dict[str, object] = {"resourceType": "Patient", "gender": "male"}

    async def work() -> None:
        keys = {"validate": "refuse", "packages": [str(package)], "profiles": [URL]}
        async with serving() as server, destination(server.port, **keys) as client:
            with pytest.raises(LinkError, match="cannot validate resources"):
                await client.send(outgoing(patient))
            package.write_text(json.dumps(PROFILE))
            assert await client.send(outgoing(patient)) == (
                f"not sent: min 1 of Patient.identifier in {URL} at Patient.identifier"
            )
            patient["identifier"] = [{"system": "urn:oid:1.2", "value": "1"}]
            assert await client.send(outgoing(patient)) is None

    asyncio.run(work())


def test_resources_are_not_validated_by_default() -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port) as client:
            assert await client.send(outgoing(WRONG)) is None
            assert len(server.resources) == 1

    asyncio.run(work())


def test_profiles_without_validate_are_an_error() -> None:
    model = FhirDestination.model_validate({"driver": "fhir", "url": "https://a.example", "profiles": [URL]})
    assert [problem.path for problem in model.problems()] == [("profiles",)]
    with pytest.raises(ValidationError):
        FhirDestination.model_validate({"driver": "fhir", "url": "https://a.example", "validate": "maybe"})
