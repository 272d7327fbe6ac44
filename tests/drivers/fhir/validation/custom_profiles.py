"""Builders for user-defined profiles."""

from __future__ import annotations

from typing import Any

from drivers.fhir.definitions.definitions import Definitions

URL = "http://example.org/profile"


def profile(type_name: str, *elements: dict[str, Any], url: str = URL) -> dict[str, Any]:
    """Return a profile of the type. `elements` update base elements with the same id or are appended."""
    base = Definitions().resource(f"http://hl7.org/fhir/StructureDefinition/{type_name}")
    assert base is not None
    new = {element["id"]: element for element in elements}
    base_elements = base["snapshot"]["element"]
    snapshot = [{**element, **new.pop(element.get("id", element["path"]), {})} for element in base_elements]
    snapshot += new.values()  # slices
    return {
        **base, "url": url, "name": "Own", "derivation": "constraint", "snapshot": {"element": snapshot},
    }  # fmt: skip


def sliced_elements(
    path: str, kind: str, by: str, *slices: dict[str, Any], rules: str = "open"
) -> list[dict[str, Any]]:
    return [
        {"id": path, "slicing": {"discriminator": [{"type": kind, "path": by}], "rules": rules}},
        *slices,
    ]


def part(id_: str, types: list[dict[str, Any]] | None = None, **more: Any) -> dict[str, Any]:
    """Return a slice element; `id_` looks like `Patient.identifier:ssn.system`."""
    steps = [step.partition(":") for step in id_.split(".")]
    name = steps[-1][2]
    element: dict[str, Any] = {
        "id": id_,
        "path": ".".join(step[0] for step in steps),
        "min": 0,
        "max": "*",
        **more,
    }
    if name:
        element["sliceName"] = name
    return {**element, "type": types or [{"code": "string"}]}
