"""Inject one typical error at a random position in a resource."""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterator
from random import Random
from typing import Any, Final

_CODED: Final = {
    "code",
    "status",
    "use",
    "type",
    "gender",
    "system",
    "unit",
    "language",
    "kind",
    "mode",
    "intent",
}
_TIMES: Final = ("2012-13-01", "12.01.2012", "2012-01-01T10:00", "2012-02-30", "2012-01-01T10:00:00")


def _value_locations(value: Any) -> Iterator[tuple[Any, Any]]:
    """Yield (container, key) for every value outside narratives."""
    pairs = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    for key, inner in pairs:
        if key not in {"resourceType", "text"}:
            yield value, key
            yield from _value_locations(inner)


def _delete(around: Any, key: Any, _random: Random) -> bool:
    if key == "id":
        return False
    del around[key]
    return True


def _rename(around: Any, key: Any, _random: Random) -> bool:
    if not isinstance(key, str) or key.startswith("_"):
        return False
    around[f"{key}X"] = around.pop(key)
    return True


def _list(around: Any, key: Any, _random: Random) -> bool:
    value = around[key]
    if isinstance(around, list):
        return False
    around[key] = value[0] if isinstance(value, list) and len(value) == 1 else [value]
    return True


def _code(around: Any, key: Any, _random: Random) -> bool:
    if key not in _CODED or not isinstance(around[key], str):
        return False
    around[key] = "wrong-code"
    return True


def _type(around: Any, key: Any, _random: Random) -> bool:
    if isinstance(around[key], list):
        return False
    around[key] = 5 if isinstance(around[key], str) else "text"
    return True


def _blank(around: Any, key: Any, random: Random) -> bool:
    if not isinstance(around[key], str):
        return False
    around[key] = random.choice(["", " "])
    return True


def _time(around: Any, key: Any, random: Random) -> bool:
    value = around[key]
    if not isinstance(value, str) or value[:2] not in {"19", "20"} or value[4:5] not in {"-", ""}:
        return False
    around[key] = random.choice(_TIMES)
    return True


def _reference(around: Any, key: Any, random: Random) -> bool:
    if key != "reference":
        return False
    around[key] = random.choice(["#nowhere", "Patiant/1"])
    return True


def _choice(around: Any, key: Any, _random: Random) -> bool:
    if not isinstance(key, str) or not key.startswith("value") or key in {"value", "valueSet", "valueString"}:
        return False
    around["valueString"] = "x"
    return True


def _id(around: Any, key: Any, random: Random) -> bool:
    if key != "id":
        return False
    around[key] = random.choice(["a b", "x" * 65, "ä"])
    return True


def _repeat(around: Any, key: Any, _random: Random) -> bool:
    if not isinstance(around[key], list) or not around[key]:
        return False
    around[key].append(copy.deepcopy(around[key][0]))
    return True


def _empty(around: Any, key: Any, _random: Random) -> bool:
    if not isinstance(around[key], dict):
        return False
    around[key] = {}
    return True


PLANTS: Final[tuple[Callable[[Any, Any, Random], bool], ...]] = (
    _delete, _rename, _list, _code, _type, _blank, _time, _reference, _choice, _id, _repeat, _empty,
)  # fmt: skip


def plant(resource: Any, random: Random) -> tuple[str, Any]:
    """Return a description of the injected error and the modified copy."""
    while True:
        copied = copy.deepcopy(resource)
        around, key = random.choice(list(_value_locations(copied)))
        act = random.choice(PLANTS)
        if act(around, key, random):
            return f"{act.__name__[1:]} {key}", copied
