"""An independent JSON Schema validator accepts the schema and every configuration that is shipped."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
from jsonschema import Draft202012Validator  # type: ignore[import-untyped]  # it has no stubs
from jsonschema.exceptions import best_match  # type: ignore[import-untyped]  # as above

from gateway.config.parsing.reader import read
from gateway.config.parsing.tree import to_python
from tests.config.loading import SITES, full_schema

ROOT = Path(__file__).parents[3]
SHIPPED = [*SITES, *sorted(ROOT.glob("drivers/*/sample.yaml"))]


def test_every_reference_resolves() -> None:
    schema = full_schema()
    references = set(re.findall(r'"\$ref": "([^"]*)"', json.dumps(schema)))
    assert references == {f"#/$defs/{name}" for name in schema["$defs"]}


@pytest.mark.integration
def test_the_schema_is_a_valid_schema() -> None:
    Draft202012Validator.check_schema(full_schema())


@pytest.mark.parametrize("path", SHIPPED, ids=lambda path: str(path.relative_to(ROOT)))
def test_a_shipped_configuration_is_valid(path: Path) -> None:
    node, _ = read(path.read_bytes(), path.name)
    assert node is not None
    document = json.loads(json.dumps(to_python(node)))  # as an editor sees it, with string keys
    error = best_match(Draft202012Validator(full_schema()).iter_errors(document))
    assert error is None, f"{error.json_path}: {error.message}"


def test_the_fleet_section_is_validated() -> None:
    assert not Draft202012Validator(full_schema()).is_valid({"fleet": {"no-such-key": 1}})
