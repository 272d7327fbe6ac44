"""`fhir.resources` loads what the shipped maps write. It has no R4, so this uses its R4B models."""

import json
from pathlib import Path

import pytest
from fhir.resources.R4B import get_fhir_model_class

from gateway.config.mapfiles.documents import load_document_map
from tests.drivers.fhir.map_outputs import outputs

pytestmark = pytest.mark.interop

MAPS = [
    path
    for path in sorted((Path(__file__).parents[3] / "translation_maps/documents").glob("*/*.yaml"))
    if path.stem.endswith(("-to-fhir", "-to-observation"))
]
# R4B changed the resources for evidence-based medicine and for the definition of medicines.
CHANGED_IN_R4B = ("ActivityDefinition", "PlanDefinition", "Evidence", "Medicinal", "SubstanceS")


@pytest.mark.parametrize(
    "path",  # `hl7-to-fhir` includes the other maps of its folder that write transactions
    [pytest.param(path, marks=[pytest.mark.long] * path.match("hl7/[!h]*-to-fhir.yaml")) for path in MAPS],
    ids=lambda path: path.stem,
)
def test_a_python_program_reads_every_resource(path):
    written = [
        (name, document) for name, document in outputs(load_document_map(path)) if document.type == "fhir"
    ]
    assert written
    errors = []
    for name, document in written:
        top = json.loads(document.data)
        for resource in [top, *(entry["resource"] for entry in top.get("entry", ()) if "resource" in entry)]:
            assert not resource["resourceType"].startswith(CHANGED_IN_R4B)
        try:
            get_fhir_model_class(top["resourceType"]).model_validate_json(document.data)
        except ValueError as error:
            errors.append(f"{name}: {error}")
    assert not errors, "\n".join(errors[:5])
