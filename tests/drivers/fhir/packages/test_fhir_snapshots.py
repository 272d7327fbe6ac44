"""Our generated snapshots compared with those that HL7 generated from the same differentials."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

import pytest

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.definitions.reduction import reduce_structure
from drivers.fhir.packages.errors import UnreadablePackageError
from drivers.fhir.packages.files import read_definition_files
from drivers.fhir.packages.snapshots import SnapshotMaker
from tests.support.outside_data import SHARED, require_data
from tests.support.peers import require

US_CORE = SHARED / "medical/fhir/packages/hl7.fhir.us.core-3.1.0.tgz"
KNOWN = {
    "Binary": "the maker of the package added Binary.url to the snapshot only",
    "MetadataResource": "its inv-0 is in no differential; nothing derives from it",
    "catalog": "theirs lacks Composition.date, which the base needs",
    "familymemberhistory-genetic": "theirs lacks half of the elements of the base",
    "provenance-relevant-history": "their contentReference leads to one slice, that of R4 to the whole",
    "cholesterol": "theirs repeats the rules of the type SimpleQuantity, which validation asks anyway",
    "hdlcholesterol": "as above",
    "ldlcholesterol": "as above",
}
STANDARD = Definitions()
CORE = "http://hl7.org/fhir/StructureDefinition/"
BY_URL = ([{"type": "value", "path": "url"}], "open", False)


def generate_snapshots(
    definitions: Iterable[Mapping[str, Any]],
) -> dict[str, tuple[dict[str, Any], dict[str, Any]]]:
    """Map each definition's URL to its generated and published elements, both keyed by id."""
    by_url = {definition["url"]: definition for definition in definitions}
    maker = SnapshotMaker(lambda url: by_url.get(url) or STANDARD.resource(url))
    pairs = {}
    for url, definition in by_url.items():
        if "baseDefinition" in definition and not definition["abstract"]:
            generated = reduce_structure({**definition, "snapshot": {"element": maker.snapshot(definition)}})
            published = reduce_structure(dict(definition))
            pairs[url] = (by_id(generated), by_id(published))
    return pairs


def by_id(structure: Mapping[str, Any]) -> dict[str, Any]:
    return {element["id"]: validation_fields(element) for element in structure["snapshot"]["element"]}


def validation_fields(element: Mapping[str, Any]) -> dict[str, Any]:
    """Return the parts of an element that validation uses."""
    relevant = {
        name: value for name, value in element.items() if name not in {"id", "isModifier", "maxLength"}
    }
    relevant["constraint"] = sorted(constraint["key"] for constraint in element.get("constraint", ()))
    relevant["type"] = [
        (type_ref["code"], type_ref.get("profile"), type_ref.get("targetProfile"))
        for type_ref in element.get("type", ())
    ]
    slicing = element.get("slicing")
    if slicing is not None:
        relevant["slicing"] = (slicing.get("discriminator"), slicing["rules"], slicing.get("ordered", False))
        if relevant["slicing"] == BY_URL:  # extensions are always sliced by URL, even if not declared
            del relevant["slicing"]
    return relevant


def differences(pair: tuple[dict[str, Any], dict[str, Any]]) -> list[Any]:
    """Return the ids of differing elements.

    Slices are skipped: ours inherit all constraints of the list, HL7's only some.
    """
    generated, published = (
        {name: element for name, element in elements.items() if ":" not in name} for elements in pair
    )
    order = [name for name in generated if name in published] == [
        name for name in published if name in generated
    ]
    return [
        name for name in generated.keys() | published.keys() if generated.get(name) != published.get(name)
    ] + [None] * (not order)


@pytest.mark.integration
def test_us_core_has_the_same_snapshots() -> None:
    require_data(US_CORE)
    resources = [
        json.loads(content)
        for name, content in read_definition_files(US_CORE)
        if "/StructureDefinition-" in name
    ]
    pairs = generate_snapshots(resources)
    assert len(pairs) == 29
    # HL7's contentReference points to one slice, where R4 refers to the whole element.
    provenance = "http://hl7.org/fhir/us/core/StructureDefinition/us-core-provenance"
    assert {url: differing for url, pair in pairs.items() if (differing := differences(pair))} == {
        provenance: ["Provenance.entity.agent"]
    }
    for generated, published in pairs.values():
        slices = {name for name, element in published.items() if "sliceName" in element}
        assert slices <= generated.keys()
        for name in slices:
            for key in ("min", "max", "path", "sliceName"):
                assert generated[name][key] == published[name][key]
            fixed = {
                key: value for key, value in published[name].items() if key.startswith(("fixed", "pattern"))
            }
            assert fixed.items() <= generated[name].items()


@pytest.mark.interop
def test_the_standard_has_the_same_snapshots() -> None:
    folder = Path(require("fhirpath")) / "node_modules/@medplum/definitions/dist/fhir/r4"
    different = set()
    for name, count in (("profiles-resources", 145), ("profiles-others", 44)):
        bundle = json.loads((folder / f"{name}.json").read_text())
        resources = [entry["resource"] for entry in bundle["entry"]]
        pairs = generate_snapshots(
            definition for definition in resources if definition["resourceType"] == "StructureDefinition"
        )
        assert len(pairs) >= count
        different |= {url.removeprefix(CORE) for url, pair in pairs.items() if differences(pair)}
    assert different == KNOWN.keys()


def snapshot(*changes: dict[str, Any], **more: Any) -> dict[str, Any]:
    definition = {
        "resourceType": "StructureDefinition",
        "url": "http://x.org/p",
        "type": "Observation",
        "baseDefinition": f"{CORE}Observation",
        "derivation": "constraint",
        "differential": {"element": list(changes)},
        **more,
    }
    elements = SnapshotMaker(
        lambda url: definition if url == "http://x.org/p" else STANDARD.resource(url)
    ).snapshot(definition)
    return {element["id"]: element for element in elements}


def test_differential_without_ids_gives_the_same_snapshot() -> None:
    slicing = {"discriminator": [{"type": "value", "path": "code"}], "rules": "open"}
    result = snapshot(
        {"path": "Observation.component", "slicing": slicing},
        {"path": "Observation.component", "sliceName": "a", "min": 1},
        {"path": "Observation.component.code", "patternCodeableConcept": {"text": "a"}},
        {"path": "Observation.component", "sliceName": "b"},
        {"path": "Observation.component.valueQuantity", "min": 1},
        {"path": "Observation.component.valueQuantity.code", "fixedCode": "g"},
        {"path": "Observation.status", "fixedCode": "final"},
    )  # fmt: skip
    assert result["Observation.component:a.code"]["patternCodeableConcept"] == {"text": "a"}
    assert "patternCodeableConcept" not in result["Observation.component:b.code"]
    assert "patternCodeableConcept" not in result["Observation.component.code"]
    assert result["Observation.component:b.value[x]:valueQuantity.code"]["fixedCode"] == "g"
    assert result["Observation.status"]["fixedCode"] == "final"


@pytest.mark.parametrize("code", ["Quantity", "Period", "CodeableConcept", "string", "dateTime"])
def test_second_typed_name_of_a_choice_has_the_right_type(code: str) -> None:
    name = f"value{code[0].upper()}{code[1:]}"
    result = snapshot(
        {"path": "Observation.valueBoolean"},
        {"path": f"Observation.{name}"},
        {"path": f"Observation.{name}.id", "min": 1},
    )
    assert [type_ref["code"] for type_ref in result["Observation.value[x]"]["type"]] == ["boolean", code]
    assert result[f"Observation.value[x]:{name}.id"]["min"] == 1


def test_elements_with_content_reference_can_be_constrained() -> None:
    result = snapshot(
        {"path": "Questionnaire.item.item.linkId", "maxLength": 5},
        type="Questionnaire",
        baseDefinition=f"{CORE}Questionnaire",
    )
    assert result["Questionnaire.item.item.linkId"]["maxLength"] == 5
    assert "maxLength" not in result["Questionnaire.item.linkId"]
    assert result["Questionnaire.item.item.item"]["contentReference"] == "#Questionnaire.item"


def test_missing_extension_loses_only_its_own_rules() -> None:
    kind = [{"code": "Extension", "profile": ["http://y.org/e"]}]
    result = snapshot(
        {"path": "Observation.extension", "sliceName": "e", "type": kind},
        {"path": "Observation.extension.value[x]", "id": "Observation.extension:e.value[x]", "min": 1},
        {"path": "Observation.status", "fixedCode": "final"},
    )
    assert result["Observation.extension:e.value[x]"]["min"] == 1
    assert result["Observation.status"]["fixedCode"] == "final"


@pytest.mark.parametrize(
    ("changes", "more", "reason"),
    [
        ([{"path": "Observation.colour"}], {}, "found Observation.colour, expected an element"),
        ([{"path": "Observation.status.x.y"}], {}, "found Observation.status.x.y, expected an element"),
        ([], {"baseDefinition": "http://x.org/p"}, "http://x.org/p derives from itself"),
        ([], {"baseDefinition": "http://x.org/q"}, "no package contains the definition http://x.org/q"),
        ([{}], {}, "http://x.org/p is not a usable definition: missing or invalid 'path'"),
        ([{"path": "Observation.component", "sliceName": str(number)} for number in range(20_000)],
         {}, "the snapshot has more than 100000 elements"),
    ],
)  # fmt: skip
def test_snapshot_errors(changes: list[Any], more: dict[str, Any], reason: str) -> None:
    with pytest.raises(UnreadablePackageError) as caught:
        snapshot(*changes, **more)
    assert reason in str(caught.value)
