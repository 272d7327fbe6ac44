"""The schema in the repository matches the models, and the examples are valid under it."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any, ClassVar

import pytest

from gateway.config.parsing.reader import read
from gateway.config.parsing.tree import to_python
from gateway.config.schema import schema_text
from tests.config.kinds import kinds
from tests.config.loading import CONFIGS, SITES, full_schema

pytestmark = pytest.mark.slow

CASES = Path(__file__).parents[1] / "cases" / "config"


def test_schema_in_the_repository_is_up_to_date() -> None:
    assert (CONFIGS / "gateway.schema.json").read_text() == schema_text(kinds()), "run `gateway schema`"


@pytest.mark.integration
def test_schema_is_deterministic() -> None:
    assert schema_text(kinds()) == schema_text(kinds())


def test_every_key_has_a_description() -> None:
    for name, definition in full_schema()["$defs"].items():
        for key, node in _properties(definition):
            assert "description" in node or "$ref" in node or key in {"raw", "eu", "word", "byte"}, (
                f"{name}.{key}"
            )


def _properties(definition: Any) -> list[tuple[str, Any]]:
    properties = list(definition.get("properties", {}).items())
    for choice in definition.get("anyOf", ()):
        properties += _properties(choice)
    return properties


@pytest.mark.parametrize("path", SITES, ids=lambda path: path.name)
def test_examples_are_valid(path: Path) -> None:
    assert schema_errors(path) == []


@pytest.mark.parametrize(
    "case",
    [
        "unknown-section",
        "unknown-key-near-name",
        "link-values",
        "tag-types",
        "version-unknown",
        "scan-classes",
    ],
)
def test_invalid_files_fail_validation(case: str) -> None:
    assert schema_errors(CASES / case / "gateway.yaml")


def schema_errors(path: Path) -> list[str]:
    node, _ = read(path.read_bytes(), path.name)
    assert node is not None
    document = json.loads(json.dumps(to_python(node)))  # as an editor sees it, with string keys
    root = full_schema()
    return list(_Validator(root).faults(document, root, "$"))


class _Validator:
    """A validator for the subset of JSON Schema 2020-12 that the schema uses.

    Unknown keywords fail the test.
    """

    KNOWN = frozenset(
        "$schema $defs $ref title description default type properties additionalProperties required items "
        "enum const anyOf oneOf not pattern patternProperties propertyNames minimum maximum minItems "
        "maxItems minLength maxLength minProperties maxProperties x-secret".split()
    )
    TYPES: ClassVar[dict[str, Any]] = {
        "object": dict, "array": list, "string": str, "integer": int, "number": (int, float), "boolean": bool,
        "null": type(None),
    }  # fmt: skip

    def __init__(self, root: Any) -> None:
        self.root = root

    def faults(self, value: Any, node: Any, at: str) -> list[str]:
        if isinstance(node, bool):
            return [] if node else [f"{at}: refused"]
        assert set(node) <= self.KNOWN, set(node) - self.KNOWN
        errors: list[str] = []
        if "$ref" in node:
            errors += self.faults(value, self.root["$defs"][node["$ref"].rpartition("/")[2]], at)
        errors += self.choices(value, node, at)
        if "type" in node:
            types = node["type"] if isinstance(node["type"], list) else [node["type"]]
            if not any(self.is_type(value, name) for name in types):
                return [*errors, f"{at}: {value!r} is no {types}"]
        if isinstance(value, dict):
            errors += self.mapping(value, node, at)
        elif isinstance(value, list):
            errors += [
                f
                for n, item in enumerate(value)
                for f in self.faults(item, node.get("items", True), f"{at}[{n}]")
            ]
            if not node.get("minItems", 0) <= len(value) <= node.get("maxItems", len(value)):
                errors.append(f"{at}: {len(value)} items")
        elif isinstance(value, str):
            if "pattern" in node and not re.search(node["pattern"], value):
                errors.append(f"{at}: {value!r} !~ {node['pattern']}")
            if not node.get("minLength", 0) <= len(value) <= node.get("maxLength", len(value)):
                errors.append(f"{at}: length of {value!r}")
        elif self.is_type(value, "number") and not node.get("minimum", value) <= value <= node.get(
            "maximum", value
        ):
            errors.append(f"{at}: {value} out of bounds")
        return errors

    def is_type(self, value: Any, name: str) -> bool:
        return isinstance(value, self.TYPES[name]) and (name == "boolean" or not isinstance(value, bool))

    def choices(self, value: Any, node: Any, at: str) -> list[str]:
        errors: list[str] = []
        if "enum" in node and value not in node["enum"]:
            errors.append(f"{at}: {value!r} not in {node['enum']}")
        if "const" in node and value != node["const"]:
            errors.append(f"{at}: {value!r} is not {node['const']!r}")
        if "anyOf" in node and all(self.faults(value, choice, at) for choice in node["anyOf"]):
            errors.append(
                f"{at}: none of anyOf: {[self.faults(value, choice, at) for choice in node['anyOf']]}"
            )
        if "oneOf" in node and sum(not self.faults(value, choice, at) for choice in node["oneOf"]) != 1:
            errors.append(f"{at}: not one of oneOf")
        if "not" in node and not self.faults(value, node["not"], at):
            errors.append(f"{at}: is what it must not be")
        return errors

    def mapping(self, value: dict[str, Any], node: Any, at: str) -> list[str]:
        errors = [f"{at}: no {key}" for key in node.get("required", ()) if key not in value]
        if not node.get("minProperties", 0) <= len(value) <= node.get("maxProperties", len(value)):
            errors.append(f"{at}: {len(value)} keys")
        for key, child in value.items():
            if "propertyNames" in node:
                errors += self.faults(key, node["propertyNames"], f"{at}.{key}")
            like = (
                inner
                for pattern, inner in node.get("patternProperties", {}).items()
                if re.search(pattern, key)
            )
            inner = node.get("properties", {}).get(key, next(like, node.get("additionalProperties", True)))
            errors += self.faults(child, inner, f"{at}.{key}")
        return errors
