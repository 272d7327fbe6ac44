"""Lists the populated values of a JSON document. See `core/documents/document_values.py`."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from decimal import Decimal, InvalidOperation
from functools import partial
from itertools import count
from typing import Any

from gateway.core.documents.document_values import PopulatedValue, Step
from gateway.pipeline.translate.steps import to_text

Keys = tuple[str | int, ...]


def populated_values(
    root: dict[str, Any], encode: Callable[[Any], bytes], *, type_key: str | None = None
) -> Iterator[PopulatedValue]:
    """Yield every value but null and blank strings.

    In an object that has `type_key`, the steps start again with that type, and the type is not a value.
    """
    numbers = count()  # to distinguish objects of the same type

    def walk(item: Any, keys: Keys, steps: tuple[Step, ...]) -> Iterator[PopulatedValue]:
        if isinstance(item, dict):
            if isinstance(item.get(type_key), str):
                steps = (Step(item[type_key], next(numbers)),)
            for key, child in item.items():
                if key != type_key:
                    yield from walk(child, (*keys, key), (*steps, Step(key)))
        elif isinstance(item, list):
            for index, child in enumerate(item):
                yield from walk(child, (*keys, index), (*steps[:-1], Step(steps[-1].name, index)))
        elif (text := to_text(item)).strip():
            path = "".join(f"[{key}]" if isinstance(key, int) else f".{key}" for key in keys)[1:]
            yield PopulatedValue(path, steps, text, partial(replaced, keys))

    def replaced(keys: Keys, text: str) -> bytes:
        return encode(_with_text(root, keys, text))

    return walk(root, (), ())


def _with_text(item: Any, keys: Keys, text: str) -> Any:
    """Return a copy with another value of the same type. Raise ValueError if the text is not of that type."""
    if keys:
        copy = item.copy()
        copy[keys[0]] = _with_text(item[keys[0]], keys[1:], text)
        return copy
    if isinstance(item, bool):
        if text not in {"true", "false"}:
            raise ValueError("expected true or false")
        return text == "true"
    if not isinstance(item, int | Decimal):
        return text
    try:
        return Decimal(text)
    except InvalidOperation:
        raise ValueError("expected a number") from None
