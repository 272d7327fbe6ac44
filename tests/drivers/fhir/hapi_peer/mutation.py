"""Random mutations of resources: drop, duplicate, retype or misspell one element."""

from __future__ import annotations

import copy
from collections.abc import Iterator, Sequence
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

from drivers.fhir.definitions.resource import read_json, write_json


class Mutant(NamedTuple):
    """A copy of an example with one mutation."""

    example: Path
    mutation: str
    data: bytes


def _elements(value: Any) -> Iterator[tuple[dict[str, Any], str]]:
    """Yield (object, name) for every element at any depth."""
    if isinstance(value, dict):
        for name, child in value.items():
            if name != "resourceType":
                yield value, name
                yield from _elements(child)
    elif isinstance(value, list):
        for item in value:
            yield from _elements(item)


def _drop(parent: dict[str, Any], name: str, random: Random) -> None:
    value = parent[name]
    if isinstance(value, list) and len(value) > 1:
        del value[random.randrange(len(value))]
    else:
        del parent[name]


def _duplicate(parent: dict[str, Any], name: str, random: Random) -> None:
    value = parent[name]
    if isinstance(value, list):
        value.append(random.choice(value))
    else:
        parent[name] = [value, value]


def _retype(parent: dict[str, Any], name: str, random: Random) -> None:
    others = [other for other in ("text", 5, True, {"text": "text"}) if type(other) is not type(parent[name])]
    parent[name] = random.choice(others)


def _misspell(parent: dict[str, Any], name: str, random: Random) -> None:
    """Misspell the element's name or, half of the time, its text."""
    value = parent[name]
    if isinstance(value, str) and name != "div" and random.random() < 0.5:
        parent[name] = _with_typo(value, random)
    else:
        parent[_with_typo(name, random)] = parent.pop(name)


def _with_typo(text: str, random: Random) -> str:
    at = random.randrange(len(text))
    return text[:at] + random.choice("qxz".replace(text[at], "")) + text[at + 1 :]


def mutants(examples: Sequence[Path], count: int, seed: int) -> Iterator[Mutant]:
    """Yield `count` mutants of randomly chosen examples."""
    random = Random(seed)
    resources = {example: read_json(example.read_bytes()) for example in examples}
    for _ in range(count):
        example = random.choice(examples)
        resource = copy.deepcopy(resources[example])
        parent, name = random.choice(list(_elements(resource)))
        mutate = random.choice((_drop, _duplicate, _retype, _misspell))
        mutate(parent, name, random)
        yield Mutant(example, f"{mutate.__name__[1:]} {name}", write_json(resource))
