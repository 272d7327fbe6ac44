"""Compiles document body templates, which are objects and lists with {placeholders}, into pure functions.

An object, list or string whose placeholders all resolve to nothing is omitted, so a map needs no conditions
for missing data. Examples:

- `identifier: ["{PID-3[*] | Identifier}"]` renders every repetition with the shape `Identifier`.
- `gender: "{PID-8 | sex}"` looks the value up in a table.
- `system: {$first: ["{CX.4.1 | systems?}", "{CX.4.2 | oid}"]}` uses the first value present.

A shape is a named, reusable body. Its field paths may be relative to the node it is applied to: `CX.4.1`,
`.family`.

This module reads the syntax. `body_parts.py`, `body_fields.py` and `body_conditions.py` give each part its
Python code, which `body_code.py` compiles.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from itertools import takewhile
from typing import Any, Final, NoReturn, TypeAlias

from gateway.core.documents.document import Conversion, NodeKind, SparseKind
from gateway.core.errors import Problem, split_found_expected
from gateway.pipeline.translate.body_code import code, function_of
from gateway.pipeline.translate.body_conditions import (
    Condition,
    if_allowed,
    if_later,
    if_null,
    if_present,
    with_variables,
)
from gateway.pipeline.translate.body_fields import (
    FieldPath,
    Shape,
    apply_steps,
    populated_inputs,
    shape_part,
    value_part,
)
from gateway.pipeline.translate.body_parts import (
    NOTHING,
    WEIGHT_CONSTANT,
    WEIGHT_CONTENT,
    WEIGHT_POINTER,
    CompiledPart,
    first_part,
    joined_part,
    list_part,
    literal_part,
    merged_part,
    object_part,
    text_part,
    uuid_part,
)
from gateway.pipeline.translate.body_scope import UUID_DIRECTIVES
from gateway.pipeline.translate.errors import did_you_mean
from gateway.pipeline.translate.steps import SCALAR, Step, Tables, compile_step

DEPTH_MAX: Final = 40  # maximum nesting of shapes
_PLACEHOLDER: Final = re.compile(r"\{([^{}]*)\}")
_OPTIONAL: Final = "?"
_ITEM_NUMBER: Final = "#"  # {#}: the 1-based index of an item in its list
_VARIABLE: Final = "@"  # {@name}: set by an enclosing `$let`
_EXCLUSIVE_DIRECTIVES: Final = (
    "$then",
    "$first",
    "$lines",
    "$words",
    "$uuid",
    "$identity",
    "$link",
    "$refuse",
)
_DIRECTIVES: Final = ("$when", "$with", "$null", "$include", *_EXCLUSIVE_DIRECTIVES, "$later", "$let")
# directives whose string results are worth caching
_CACHED_DIRECTIVES: Final = frozenset({"$first", "$uuid", "$identity"})
_SEPARATORS: Final = {"$lines": "\n", "$words": " "}  # separators of the directives that join strings
Path: TypeAlias = tuple[str | int, ...]


class BodyCompiler:
    """Compiles the bodies of one map, collecting errors in `problems`."""

    def __init__(
        self,
        source: NodeKind,
        *,
        fields: Mapping[str, Sequence[Step]],
        constants: Mapping[str, Sequence[Step]],
        shapes: Mapping[str, Any],
        tables: Tables,
        conversions: Mapping[str, Conversion],
    ) -> None:
        """`fields` maps each field name allowed in placeholders to the steps applied to it first.

        `constants` does the same for names whose values do not come from the document.
        """
        self._source: Final = source
        self._sparse: Final = source if isinstance(source, SparseKind) else None
        self._populated: Final = populated_inputs(source)
        self._fields: Final = fields
        self._constants: Final = constants
        self._shapes: Final = shapes
        self._tables: Final = tables
        self._conversions: Final = conversions
        self._placeholders: Final[dict[tuple[str, ...], CompiledPart]] = {}
        self._compiled: Final[dict[str, Shape]] = {}
        self._paths: Final[dict[str, FieldPath]] = {}
        self._open: Final[list[str]] = []
        self._numbered: Final[set[str]] = set()  # the shapes that have {#}
        self._includes = 0  # current nesting depth of `$include`
        self._is_recursive = False
        self.problems: Final[list[Problem]] = []

    def compile(self, body: Any, path: Path) -> CompiledPart:
        """Compile a body of any type. Errors are added to `problems` instead of being raised."""
        if isinstance(body, str):
            return self._text(body, path)
        if isinstance(body, Mapping):
            has_directive = any(key in _DIRECTIVES for key in body)
            return self._directive(body, path) if has_directive else self._object(body, path)
        if isinstance(body, list):
            return list_part(self._items(body, path))
        return literal_part(body)

    def _items(self, body: Sequence[Any], path: Path) -> list[CompiledPart]:
        return [self.compile(item, (*path, number)) for number, item in enumerate(body)]

    def _object(self, body: Mapping[str, Any], path: Path) -> CompiledPart:
        for key in body:
            if str(key).startswith("$"):
                self._add_problem((*path, key), repr(key), self._describe_choices(key, _DIRECTIVES))
        return object_part([(str(key), self.compile(item, (*path, key))) for key, item in body.items()])

    # Directives

    def _directive(self, body: Mapping[str, Any], path: Path) -> CompiledPart:
        rest = {key: item for key, item in body.items() if key not in _DIRECTIVES}
        if "$include" in body:
            return self._compile_include(body, path)
        alone = [key for key in _EXCLUSIVE_DIRECTIVES if key in body]
        if len(alone) > 1 or (alone and rest):
            actual = ", ".join([*alone, *rest])
            self._add_problem(path, actual, f"{alone[0]} without other keys")
            return NOTHING
        inner = (
            self._exclusive_directive(alone[0], body[alone[0]], path) if alone else self._object(rest, path)
        )
        return self._conditional(inner, body, path)

    def _compile_include(self, body: Mapping[str, Any], path: Path) -> CompiledPart:
        """Compile an object that includes another one. Its own keys take precedence.

        `$include` is either the name of a shape, whose keys are inserted in place, or an inline body.
        """
        included = body["$include"]
        local_items = {key: item for key, item in body.items() if key != "$include"}
        if isinstance(included, str) and not _PLACEHOLDER.search(included):
            shape = self._shapes.get(included)
            if not isinstance(shape, Mapping):
                self._add_problem(
                    (*path, "$include"),
                    f"no object {included!r}",
                    self._describe_choices(included, self._shapes),
                )
                shape = {}
            if self._is_recursive or self._includes == DEPTH_MAX:
                # stop all includes, or two recursive ones would take exponential time
                self._is_recursive = True
                self._add_problem(
                    ("shapes", included), f"the shape {included} including itself", "no recursion"
                )
                return NOTHING
            others = {key: item for key, item in shape.items() if key not in local_items}
            merged: dict[str, Any] = {}
            for key, item in body.items():
                merged |= others if key == "$include" else {key: item}
            self._includes += 1
            compiled_part = self.compile(merged, path)
            self._includes -= 1
            return compiled_part
        other = self.compile(included, (*path, "$include"))
        rest = self._object({key: item for key, item in local_items.items() if key not in _DIRECTIVES}, path)
        return self._conditional(merged_part(other, rest), body, path)

    def _exclusive_directive(self, key: str, body: Any, path: Path) -> CompiledPart:
        path = (*path, key)
        if key == "$then":
            return self.compile(body, path)
        if key == "$refuse":
            return CompiledPart(code("$($)", _reject, body), WEIGHT_CONTENT)
        if key in UUID_DIRECTIVES:
            weight = WEIGHT_POINTER if key == "$link" else WEIGHT_CONTENT
            return uuid_part(self.compile(body, path), UUID_DIRECTIVES[key], weight)
        parts = self._items(_as_list(body), path)
        return joined_part(parts, _SEPARATORS[key]) if key in _SEPARATORS else first_part(parts)

    def _conditional(self, inner: CompiledPart, body: Mapping[str, Any], path: Path) -> CompiledPart:
        """Wrap a part in its conditions.

        `$when` maps field paths to allowed values. `$with` lists field paths that must have a value.
        """
        if "$null" in body:
            nulls = [self._field_path(str(text), (*path, "$null")) for text in _as_list(body["$null"])]
            inner = if_null(inner, nulls, self._source)
        inner = self._compile_let(self._later(inner, body, path), body, path)
        when_clause = body.get("$when", {})
        if not isinstance(when_clause, Mapping):
            self._add_problem(
                (*path, "$when"), repr(when_clause), "a mapping of field paths to allowed values"
            )
            when_clause = {}
        conditions = [
            self._condition(field_path, _as_list(texts), (*path, "$when", field_path))
            for field_path, texts in when_clause.items()
        ]
        needed = [self._field(field_path, (*path, "$with")) for field_path in _as_list(body.get("$with", []))]
        for field in reversed(needed):  # the outermost condition is tested first
            inner = if_present(inner, field)
        for condition in reversed(conditions):
            inner = if_allowed(inner, condition)
        return inner

    def _condition(self, field_path: object, allowed: Sequence[Any], path: Path) -> Condition:
        fixed = list(takewhile(_is_fixed_text, allowed))
        computed = [self.compile(text, path) for text in allowed[len(fixed) :]]
        return Condition(self._field(field_path, path), frozenset(fixed), computed)

    def _later(self, inner: CompiledPart, body: Mapping[str, Any], path: Path) -> CompiledPart:
        if "$later" not in body:
            return inner
        times, path = body["$later"], (*path, "$later")
        if not isinstance(times, list) or len(times) != 2:
            self._add_problem(path, repr(times), "a list of two times")
            return inner
        return if_later(inner, self.compile(times[0], path), self.compile(times[1], path))

    def _compile_let(self, inner: CompiledPart, body: Mapping[str, Any], path: Path) -> CompiledPart:
        if "$let" not in body:
            return inner
        values, path = body["$let"], (*path, "$let")
        if not isinstance(values, Mapping):
            self._add_problem(path, repr(values), "name → value")
            return inner
        variables = {f"{_VARIABLE}{name}": self.compile(item, (*path, name)) for name, item in values.items()}
        return with_variables(inner, variables)

    # Strings

    def _text(self, text: str, path: Path) -> CompiledPart:
        named = _PLACEHOLDER.findall(text)
        if not named:
            return literal_part(text)
        parts = [self._placeholder(placeholder, path) for placeholder in named]
        if text == f"{{{named[0]}}}":
            return parts[0]
        if any(part.is_many for part in parts):
            self._add_problem(
                path,
                "[*] inside a string",
                "a field path with a single value, or $lines: for one line per value",
            )
        optional = [
            (field_path := placeholder.split("|")[0].strip()).endswith(_OPTIONAL)
            or field_path in self._constants
            for placeholder in named
        ]
        return text_part(parts, optional, _PLACEHOLDER.split(text)[::2])

    def _placeholder(self, text: str, path: Path) -> CompiledPart:
        """Compile a placeholder such as `PID-3[*] | Identifier`: a field path and the steps applied to its
        value.
        """
        field_path, *names = [token.strip() for token in text.split("|")]
        field_path = field_path.removesuffix(_OPTIONAL)
        if field_path == _ITEM_NUMBER:
            self._numbered.update(self._open[-1:])
            return CompiledPart(code("scope.number"), WEIGHT_CONSTANT)
        key = (field_path, *names)
        if key not in self._placeholders or self.problems:  # an error is reported at each of its places
            self._placeholders[key] = self._source_value(field_path, names, path)
        return self._placeholders[key]

    def _source_value(self, field_path: str, names: list[str], path: Path) -> CompiledPart:
        if field_path.startswith(_VARIABLE):
            variable_steps = self._steps(names, path)
            return CompiledPart(
                code(
                    "$(scope.fields.get($, ABSENT), $, $)",
                    apply_steps,
                    field_path,
                    variable_steps,
                    field_path,
                ),
                WEIGHT_CONSTANT,
            )
        if names and names[0] in self._shapes and field_path not in self._fields:
            shape, nodes = self._shape(names[0], path), self._field_path(field_path, path)
            return shape_part(nodes, shape, self._steps(names[1:], path), self._populated)
        steps = self._steps(names, path)
        if field_path in self._fields or field_path in self._constants:
            steps = [*self._fields.get(field_path, self._constants.get(field_path, ())), *steps]
            weight = WEIGHT_CONTENT if field_path in self._fields else WEIGHT_CONSTANT
            return CompiledPart(
                code("$(scope.fields[$], $, $)", apply_steps, field_path, steps, field_path), weight
            )
        is_scalar = names[:1] == [SCALAR] and SCALAR not in self._tables
        nodes = self._field_path(field_path, path)
        return value_part(nodes, self._source.value, steps, omits_containers=is_scalar)

    def _shape(self, name: str, path: Path) -> Shape:
        """Compile and cache a shape. A list shape is spliced into the list that uses it."""
        cached = self._compiled.get(name)
        if cached is not None:
            return cached
        if name in self._open or len(self._open) == DEPTH_MAX:
            self._add_problem(path, f"the shape {name} referring to itself", "no recursion")
            return Shape(name, NOTHING)
        self._open.append(name)
        body = self._shapes[name]
        compiled_part = self.compile(body, ("shapes", name))
        self._open.pop()
        may_be_text = isinstance(body, str) or (
            isinstance(body, Mapping) and body.keys() <= _CACHED_DIRECTIVES
        )
        compiled_part = compiled_part._replace(
            expression=function_of(compiled_part.expression).call,  # so that it is compiled only once
            is_many=compiled_part.is_many or isinstance(body, list),
        )
        shape = self._compiled[name] = Shape(name, compiled_part, may_be_text, name in self._numbered)
        return shape

    def _steps(self, names: Sequence[str], path: Path) -> Sequence[Step]:
        steps = []
        for name in names:
            step = compile_step(name, self._tables, self._conversions)
            if step is None:
                choices = [*self._shapes, *self._tables, *self._conversions]
                self._add_problem(
                    path, f"no shape, table or conversion {name!r}", self._describe_choices(name, choices)
                )
            else:
                steps.append(step)
        return steps

    # Field paths

    def _field(self, field_path: object, path: Path) -> CompiledPart:
        if not isinstance(field_path, str):
            self._add_problem(path, repr(field_path), "a field path as a string")
            return NOTHING
        return self._placeholder(field_path, path)

    def _field_path(self, text: str, path: Path) -> FieldPath:
        if text not in self._paths:
            try:
                find = self._source.nodes(text)
            except ValueError as error:
                self._add_problem(path, *split_found_expected(error))
                return FieldPath(text, lambda _node: ())
            needed = self._sparse.input_of(text) if self._sparse else None
            self._paths[text] = FieldPath(text, find, None if needed is None else frozenset({needed}))
        return self._paths[text]

    def _add_problem(self, path: Path, actual: str, expected: str) -> None:
        problem = Problem(path, actual, expected)
        if problem not in self.problems:
            self.problems.append(problem)

    @staticmethod
    def _describe_choices(name: object, choices: Sequence[str] | Mapping[str, Any]) -> str:
        return f"one of {', '.join(choices)}{did_you_mean(str(name), list(choices))}"


def _is_fixed_text(body: object) -> bool:
    return isinstance(body, str) and not _PLACEHOLDER.search(body)


def _as_list(body: Any) -> list[Any]:
    return body if isinstance(body, list) else [body]


def _reject(reason: Any) -> NoReturn:
    raise ValueError(reason)
