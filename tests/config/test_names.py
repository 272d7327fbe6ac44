"""Which strings are valid names, as keys and as values."""

from __future__ import annotations

from typing import Annotated

import pytest
from pydantic import Field, TypeAdapter, ValidationError

from gateway.config.model import Name
from gateway.config.values import NAME, NAME_SIZE_MAX, is_name
from tests.support.declared_limits import reaches


def is_accepted(value: object) -> bool:
    """Return whether a `Name` field accepts the value."""
    try:
        TypeAdapter(Name).validate_python(value)
    except ValidationError:
        return False
    return True


@reaches("gateway.config.values.NAME_SIZE_MAX")
@pytest.mark.parametrize(
    ("value", "is_one"),
    [
        ("a", True), ("pump-07.speed_2", True), ("Größe", True), ("7", True), ("x" * NAME_SIZE_MAX, True),
        ("x" * (NAME_SIZE_MAX + 1), False), ("", False), ("_a", False), ("-a", False), ("a b", False),
        ("a/b", False), ("a+", False), ("a\n", False), ("{a}", False),
    ],
)  # fmt: skip
def test_name_rules_are_the_same_for_keys_and_values(value: str, is_one: bool) -> None:
    assert is_name(value) is is_one
    assert is_accepted(value) is is_one


def test_a_name_has_the_errors_and_schema_of_a_plain_pattern() -> None:
    texts = [form.format(chr(code)) for code in (*range(256), 0x301, 0x93E) for form in ("{}a", "a{}")]
    results = []
    for name in (Name, Annotated[str, Field(pattern=NAME, max_length=NAME_SIZE_MAX)]):
        adapter = TypeAdapter(dict[name, name | None])
        with pytest.raises(ValidationError) as raised:
            adapter.validate_python({text: text for text in (*texts, "", "/" * 200, 7)})
        results.append((raised.value.errors(), adapter.json_schema()))
    assert results[0] == results[1]
