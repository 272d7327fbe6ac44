"""The fields of a document map: how each is read from a document part, and under which conditions."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, NamedTuple

from gateway.core.documents.document import ABSENT, Absent, DocumentKind, Leaf, Select
from gateway.core.errors import Problem, split_found_expected
from gateway.pipeline.translate.body_scope import Render, Scope
from gateway.pipeline.translate.documents.document_body import compile_field_body
from gateway.pipeline.translate.documents.document_spec import DocumentSpec, FieldSpec, Form
from gateway.pipeline.translate.documents.document_zone import with_zone
from gateway.pipeline.translate.errors import did_you_mean
from gateway.pipeline.translate.steps import ANY, parse_number, to_text


class Condition(NamedTuple):
    """One entry of a `when`, compiled."""

    place: str
    find: Select
    is_wanted: Callable[[str], bool]


def compile_conditions(entries: Iterable[tuple[str, tuple[str, ...]]], kind: DocumentKind) -> list[Condition]:
    """Compile a `entries`. Raises ValueError for an invalid field path."""
    return [Condition(at, kind.select(at), _matcher(texts)) for at, texts in entries]


def _matcher(texts: Sequence[str]) -> Callable[[str], bool]:
    """Return a predicate that matches any of the texts. A trailing `*`, as in `good*`, matches a prefix.

    A lone `*` is literal, because laboratories flag results with it.
    """
    exact = frozenset(texts)
    starts = tuple(text[:-1] for text in texts if text.endswith(ANY) and text != ANY)
    return (lambda text: text in exact or text.startswith(starts)) if starts else exact.__contains__


def meets_conditions(required: Iterable[Condition], part: Any, texts: dict[str, str]) -> bool:
    """Return whether a part meets all conditions. `texts` caches the part's texts by field path."""
    for field_path, find, matches in required:
        if field_path not in texts:
            texts[field_path] = to_text(find(part))
        if not matches(texts[field_path]):
            return False
    return True


class CompiledField:
    """One compiled field of a map's `read` section."""

    def __init__(self, spec: FieldSpec, kind: DocumentKind, body: Render | None) -> None:
        """Compile the field. Raises ValueError for an invalid field path."""
        self.spec: Final = spec
        self._kind: Final = kind
        self._find: Final[Callable[[Any], Any]] = body or kind.select(spec.at)
        self._values: Final = dict(spec.values)
        self._when: Final = compile_conditions(spec.when, kind)

    def read(self, part: Any, scope: Scope, texts: dict[str, str]) -> Leaf | Absent:
        """Return the field's value in a document part. Raises ValueError.

        `scope` holds the fields declared before this one. `texts` is the cache used by `meets_conditions`.
        """
        spec = self.spec
        if not meets_conditions(self._when, part, texts):
            return ABSENT
        if spec.unless and any(scope.fields[name] not in {ABSENT, None} for name in spec.unless):
            return ABSENT
        value = self._find(part if spec.body is None else scope)
        if value is ABSENT or value is None:
            return value
        try:
            return self._convert(value)
        except ValueError as error:
            raise ValueError(f"{spec.at or spec.name}: {error}") from None

    def _convert(self, value: Leaf | list[Any] | dict[str, Any]) -> Leaf:
        if isinstance(value, list | dict):
            raise ValueError("expected a body that yields a single value, not a list or an object")
        if self._values:
            mapped = self._values.get(str(value))
            if mapped is None:
                raise ValueError(f"expected one of {', '.join(self._values)}")
            return mapped
        if self.spec.form is Form.NUMBER:
            return parse_number(value)
        if self.spec.form is Form.TIME:
            return with_zone(self._kind.time_from(str(value)))
        return value


def compile_fields(
    spec: DocumentSpec, kind: DocumentKind, constants: Sequence[str], problems: list[Problem]
) -> list[CompiledField]:
    """Compile the fields of a map, in order. Errors are added to `problems`."""
    compiled: list[CompiledField] = []
    for number, field in enumerate(spec.fields):
        path, above = ("fields", field.name), [earlier.name for earlier in spec.fields[:number]]
        if bool(field.at) == (field.body is not None):
            problems.append(Problem(path, "both at and body, or neither", "exactly one of them"))
            continue
        problems += [
            Problem(
                (*path, "unless"),
                f"no field {name!r}",
                f"a field declared before this one{did_you_mean(name, above)}",
            )
            for name in field.unless
            if name not in above
        ]
        if field.name in spec.one_of and (field.unless or not field.at):
            actual = f"the field {field.name}, which has body or unless"
            problems.append(Problem(("any",), actual, "fields that are read from a field path (at:)"))
        body = None
        if field.body is not None:
            body = compile_field_body(
                field.body,
                (*path, "body"),
                source=kind,
                shared=(spec.shapes, spec.tables),
                fields=above,
                constants=constants,
                problems=problems,
            )
            if body is None:
                continue
        try:
            compiled.append(CompiledField(field, kind, body))
        except ValueError as error:
            problems.append(Problem(path, *split_found_expected(error)))
    return compiled
