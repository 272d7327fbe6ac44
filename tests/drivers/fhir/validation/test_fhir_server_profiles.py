"""The gateway's FHIR server validates writes against the configured profiles."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

from tests.drivers.fhir.server.fhir_callers import serving
from tests.drivers.fhir.validation.valid_samples import PROFILE, URL


def test_resource_violating_configured_profile_is_rejected(tmp_path: Path) -> None:
    package = tmp_path / "identified-patient.json"
    package.write_text(json.dumps(PROFILE))

    async def work() -> None:
        keys = {"write": ["Patient"], "packages": [str(package)], "profiles": [URL]}
        async with serving(tmp_path, **keys) as site:
            patient: dict[str, object] = {"resourceType": "Patient", "name": [{"family": "Doe"}]}
            response = await site.request("POST", "Patient", patient)
            assert response.status == 422
            errors = [issue for issue in response.json["issue"] if issue["severity"] == "error"]
            assert [issue["expression"] for issue in errors] == [["Patient"]]  # the nearest existing element
            assert "expected identifier" in errors[0]["diagnostics"]
            patient["identifier"] = [{"system": "urn:oid:1.2", "value": "1"}]
            assert (await site.request("POST", "Patient", patient)).status == 201

    asyncio.run(work())
