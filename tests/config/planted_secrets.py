"""A configuration with a marker in every secret that the JSON Schema declares."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import Any, NamedTuple

from gateway.config.schema import schema
from gateway.pipeline.plan.kinds import kinds

MARKER = "MARKER"
ANY_NAME, ANY_INDEX = "*", "-"


class SchemaField(NamedTuple):
    """One key of the schema."""

    path: tuple[str, ...]
    # (depth, key, value) of discriminators, such as a link's `driver`
    constants: tuple[tuple[int, str, Any], ...]
    mark: str  # `x-secret`, or empty
    types: frozenset[str]


@cache
def schema_fields() -> tuple[SchemaField, ...]:
    """Return every key, once for each definition that has it and each section that uses the definition."""
    full_schema = schema(kinds())
    seen: set[tuple[str, str]] = set()

    def choices(node: dict[str, Any]) -> Iterator[dict[str, Any]]:
        yield node
        for choice in (*node.get("anyOf", ()), *node.get("oneOf", ())):
            yield from choices(choice)

    def walk(node: dict[str, Any], path: tuple[str, ...], constants: Any) -> Iterator[SchemaField]:
        alternatives = list(choices(node))
        mark = next((choice["x-secret"] for choice in alternatives if "x-secret" in choice), "")
        types = frozenset(str(choice["type"]) for choice in alternatives if "type" in choice)
        yield SchemaField(path, constants, mark, types)
        for choice in () if mark else alternatives:
            name = choice.get("$ref", "").rpartition("/")[2]
            if name and (visit := (name, "/".join(path[:2]))) not in seen:
                seen.add(visit)
                yield from list(walk(full_schema["$defs"][name], path, constants))[1:]
            properties = choice.get("properties", {})
            discriminators = tuple(
                (len(path), key, properties[key]["const"])
                for key in ("driver", "kind")
                if "const" in properties.get(key, ())
            )
            for key, child in properties.items():
                yield from walk(child, (*path, key), constants + discriminators)
            for child in choice.get("patternProperties", {}).values():
                yield from walk(child, (*path, ANY_NAME), constants)
            for keyword, step in (("additionalProperties", ANY_NAME), ("items", ANY_INDEX)):
                if isinstance(choice.get(keyword), dict):
                    yield from walk(choice[keyword], (*path, step), constants)

    return tuple(walk(full_schema, (), ()))


def config_with_secrets() -> tuple[dict[str, Any], dict[str, str]]:
    """Return the content of gateway.yaml and the secret files that it names. It is not a valid site."""
    tree: dict[str, Any] = {"version": 1, "gateway": {"name": "gw"}}
    files: dict[str, str] = {}
    for number, field in enumerate(field for field in schema_fields() if field.mark):
        marker = f"{MARKER}-{number}-of-{field.path[-1]}"
        values: dict[str, Any] = {
            "file": f"private/{number}.txt",
            "url": f"https://user:{marker}@127.0.0.1:1/path?code2={marker}",
            "entries": {"nested": [{"routing_key": marker}]},
            "value": {"X-Any": marker} if "object" in field.types else f"https://127.0.0.1:1/{marker}",
        }
        if field.mark == "file":
            files[values["file"]] = marker
        plant(tree, field, values[field.mark], name=f"n{number}")
    return tree, files


def plant(tree: dict[str, Any], field: SchemaField, value: Any, *, name: str) -> None:
    """Set the field in `tree`, using `name` for user-chosen names."""
    node: Any = tree
    for depth, step in enumerate(field.path):
        following = field.path[depth + 1 : depth + 2]
        child = value if not following else [] if following == (ANY_INDEX,) else {}
        if step == ANY_INDEX:
            node.append(child)
            node = child
        else:
            node.update({key: constant for at, key, constant in field.constants if at == depth})
            node = node.setdefault(name if step == ANY_NAME else step, child)
