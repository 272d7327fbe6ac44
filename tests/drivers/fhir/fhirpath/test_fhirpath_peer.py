"""Every FHIR R4 invariant on the official examples, compared with HL7's own FHIRPath implementation."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from drivers.fhir.definitions.definitions import CORE, Definitions
from drivers.fhir.definitions.resource import read_json
from drivers.fhir.definitions.structure import Element
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.expressions import compile_invariant
from tests.drivers.fhir.fhirpath.paths import compile_path
from tests.support.outside_data import SHARED, require_data
from tests.support.peers import require
from tests.support.seeds import sample
from tests.support.timeouts import scaled_timeout

EXAMPLES = SHARED / "medical" / "fhir" / "examples"
DEFINITIONS = Definitions()
NO_SUCH_ELEMENT = {"cid-0"}  # refers to ChargeItemDefinition.name, which R4 does not have
NO_RESOURCE = {"MetadataResource"}  # only describes what several resource types have in common


def per_element_expression(path: str, expression: str) -> str:
    """Return an expression that gives true, false or empty for each element at this path."""
    return f"{path}.select(iif(({expression}).exists(), iif({expression}, 'true', 'false'), 'empty'))"


def elements(element: Element, path: str) -> Iterator[tuple[str, Element]]:
    """Yield (path, element) for all descendants that are defined here."""
    for child in element.children.values():
        below = f"{path}.`{child.name}`"
        yield below, child
        if not child.content_reference:
            yield from elements(child, below)


def of_types(element: Element) -> set[str]:
    """Return the keys of the invariants that the element's types already impose."""
    types = [DEFINITIONS.type(type_ref.code) for type_ref in element.types]
    return {rule.key for type_ in types if type_ is not None for rule in type_.root.constraints}


def invariants() -> dict[str, dict[str, str]]:
    """Map each resource type, and `Resource` for all of them, to {expression: invariant key}."""
    expressions: dict[str, dict[str, str]] = {"Resource": {}}
    for url in sorted(DEFINITIONS.urls()):
        type_ = DEFINITIONS.type(url) if url.startswith(CORE) else None
        if (
            type_ is None
            or type_.name in NO_RESOURCE
            or type_.is_profile
            or type_.is_abstract
            or type_.kind == "primitive-type"
        ):
            continue
        is_resource = type_.kind == "resource"
        # The peer leaves out extensions of primitive elements in descendants()
        anywhere = (
            "descendants().extension" if type_.name == "Extension" else f"descendants().ofType({type_.name})"
        )
        path = type_.name if is_resource else anywhere
        for_type = expressions.setdefault(type_.name if is_resource else "Resource", {})
        for below, element in [(path, type_.root), *elements(type_.root, path)]:
            for rule in element.constraints:
                if element is type_.root or rule.key not in of_types(element):
                    for_type[per_element_expression(below, rule.expression)] = rule.key
    return expressions


def as_rule(type_name: str, key: str, resource: Any, context: Context) -> list[str]:
    """Evaluate an invariant as validation does: unknown elements count as missing, whereas
    paths reject them.
    """
    type_ = DEFINITIONS.type(type_name)
    assert type_ is not None
    (rule,) = [constraint for constraint in type_.root.constraints if constraint.key == key]
    is_met = compile_invariant(DEFINITIONS, type_name, rule.expression)
    assert is_met.flaw.startswith("found 'name'")
    return ["true" if is_met(resource, context) else "empty"]


@pytest.mark.interop
@pytest.mark.parametrize("share", sample(range(8), every=8))
@pytest.mark.timeout(300)
def test_each_invariant_gives_the_same_result_as_the_peer(share: int) -> None:
    require_data(EXAMPLES)
    files = sorted(EXAMPLES.glob("*.json"))[share::8]
    expressions = invariants()
    # The peer rejects `as` on several items, although dom-3 uses it; ofType() is equivalent.
    peer_expressions = {
        name: [expression.replace(".as(", ".ofType(") for expression in group]
        for name, group in expressions.items()
    }
    request = {"files": [str(file) for file in files], "expressions": peer_expressions}
    done = subprocess.run(
        ["node", "evaluate.js"],
        cwd=require("fhirpath"),
        input=json.dumps(request).encode() + b"\n",
        capture_output=True,
        check=True,
        timeout=scaled_timeout(200),
    )
    responses = done.stdout.splitlines()
    assert len(responses) == len(files) == 50
    count = 0
    different: list[Any] = []
    for file, line in zip(files, responses, strict=True):
        resource = read_json(file.read_bytes())
        context = Context(resource)
        type_name = resource["resourceType"]
        for_type = [*expressions[type_name].items(), *expressions["Resource"].items()]
        for (expression, rule), expected in zip(for_type, json.loads(line), strict=True):
            if rule in NO_SUCH_ELEMENT:
                result = as_rule(type_name, rule, resource, context)
            else:
                result = compile_path(DEFINITIONS, type_name, expression)(resource, context)
            count += len(result)
            if result != expected:
                different.append((file.name, rule, result, expected))
    assert different == []
    assert count > 500
