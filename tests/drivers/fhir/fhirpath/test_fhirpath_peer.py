"""Every invariant of FHIR R4 on the official examples, as HL7's own FHIRPath answers it."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from drivers.fhir.definitions.definitions import CORE, Definitions
from drivers.fhir.definitions.resource import read_json
from drivers.fhir.definitions.structure import Element
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.expressions import compile_invariant
from tests.drivers.fhir.fhirpath.paths import compile_path
from tests.patience import patience
from tests.peers import require

EXAMPLES = Path(__file__).parents[5] / "shared" / "medical" / "fhir" / "examples"
DEFINITIONS = Definitions()
NO_SUCH_ELEMENT = {"cid-0"}  # asks for ChargeItemDefinition.name, which R4 does not have
NO_RESOURCE = {"MetadataResource"}  # the definitions describe what several have in common


def asked(place: str, expression: str) -> str:
    """One answer for each element at this place: true, false or empty."""
    return f"{place}.select(iif(({expression}).exists(), iif({expression}, 'true', 'false'), 'empty'))"


def elements(element: Element, place: str) -> Iterator[tuple[str, Element]]:
    """All below it that have rules of their own, each with its place."""
    for one in element.children.values():
        below = f"{place}.`{one.name}`"
        yield below, one
        if not one.content_reference:
            yield from elements(one, below)


def of_types(element: Element) -> set[str]:
    """Rules that each value of its types has to meet anyway."""
    found = [DEFINITIONS.type(one.code) for one in element.types]
    return {rule.key for type_ in found if type_ is not None for rule in type_.root.constraints}


def invariants() -> dict[str, dict[str, str]]:
    """Of each resource type and of all (Resource): question → name of the rule."""
    questions: dict[str, dict[str, str]] = {"Resource": {}}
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
        place = type_.name if is_resource else anywhere
        mine = questions.setdefault(type_.name if is_resource else "Resource", {})
        for below, element in [(place, type_.root), *elements(type_.root, place)]:
            for rule in element.constraints:
                if element is type_.root or rule.key not in of_types(element):
                    mine[asked(below, rule.expression)] = rule.key
    return questions


def as_rule(type_name: str, key: str, resource: Any, context: Context) -> list[str]:
    """As validation asks it: paths refuse elements that there are not, rules take them for missing."""
    type_ = DEFINITIONS.type(type_name)
    assert type_ is not None
    (rule,) = [one for one in type_.root.constraints if one.key == key]
    is_met = compile_invariant(DEFINITIONS, type_name, rule.expression)
    assert is_met.flaw.startswith("found 'name'")
    return ["true" if is_met(resource, context) else "empty"]


@pytest.mark.long
@pytest.mark.interop
@pytest.mark.parametrize("share", range(8))
@pytest.mark.timeout(300)
def test_each_invariant_has_the_answer_of_the_peer(share: int) -> None:
    if not EXAMPLES.is_dir():
        pytest.skip("the official examples are not there")
    files = sorted(EXAMPLES.glob("*.json"))[share::8]
    questions = invariants()
    # `as` of several items is an error for the peer, though dom-3 asks it; ofType() is the same without
    theirs = {name: [one.replace(".as(", ".ofType(") for one in each] for name, each in questions.items()}
    request = {"files": [str(file) for file in files], "expressions": theirs}
    done = subprocess.run(
        ["node", "evaluate.js"],
        cwd=require("fhirpath"),
        input=json.dumps(request).encode() + b"\n",
        capture_output=True,
        check=True,
        timeout=patience(200),
    )
    answers = done.stdout.splitlines()
    assert len(answers) == len(files) == 50
    count = 0
    different: list[Any] = []
    for file, line in zip(files, answers, strict=True):
        resource = read_json(file.read_bytes())
        context = Context(resource)
        type_name = resource["resourceType"]
        mine = [*questions[type_name].items(), *questions["Resource"].items()]
        for (question, rule), expected in zip(mine, json.loads(line), strict=True):
            if rule in NO_SUCH_ELEMENT:
                found = as_rule(type_name, rule, resource, context)
            else:
                found = compile_path(DEFINITIONS, type_name, question)(resource, context)
            count += len(found)
            if found != expected:
                different.append((file.name, rule, found, expected))
    assert different == []
    assert count > 500
