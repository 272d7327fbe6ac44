"""The gateway's server judges what is written by the profiles of its configuration."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

from tests.drivers.fhir.server.fhir_callers import serving
from tests.drivers.fhir.validation.valid_samples import PROFILE, URL


def test_a_resource_that_breaks_a_configured_profile_is_refused(tmp_path: Path) -> None:
    package = tmp_path / "identified-patient.json"
    package.write_text(json.dumps(PROFILE))

    async def work() -> None:
        keys = {"write": ["Patient"], "packages": [str(package)], "profiles": [URL]}
        async with serving(tmp_path, **keys) as site:
            patient: dict[str, object] = {"resourceType": "Patient", "name": [{"family": "Doe"}]}
            refused = await site.ask("POST", "Patient", patient)
            assert refused.status == 422
            errors = [one for one in refused.json["issue"] if one["severity"] == "error"]
            assert [one["expression"] for one in errors] == [["Patient"]]  # the nearest element that is there
            assert "expected identifier" in errors[0]["diagnostics"]
            patient["identifier"] = [{"system": "urn:oid:1.2", "value": "1"}]
            assert (await site.ask("POST", "Patient", patient)).status == 201

    asyncio.run(work())
