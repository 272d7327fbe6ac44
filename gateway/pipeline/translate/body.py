"""Compiles document body templates, which are objects and lists with {placeholders}, into pure functions.

An object, list or string whose placeholders all resolve to nothing is omitted, so a map needs no conditions
for missing data. Examples:

- `identifier: ["{PID-3[*] | Identifier}"]` renders every repetition with the shape `Identifier`.
- `gender: "{PID-8 | sex}"` looks the value up in a table.
- `system: {$first: ["{CX.4.1 | systems?}", "{CX.4.2 | oid}"]}` uses the first value present.

A shape is a named, reusable body. Its field paths may be relative to the node it is applied to: `CX.4.1`,
`.family`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import takewhile
from typing import Any, Final, NoReturn, TypeAlias

from gateway.core.documents.document import ABSENT, Conversion, NodeKind, own_node
from gateway.core.errors import Problem, split_found_expected
from gateway.pipeline.translate.body_parts import (
    UUID_DIRECTIVES,
    WEIGHT_CONSTANT,
    WEIGHT_CONTENT,
    WEIGHT_POINTER,
    CompiledPart,
    Render,
    Scope,
    apply_steps,
    cached_text,
    if_conditions,
    if_later,
    if_null,
    render_joined,
    weight_of,
    with_variables,
)
from gateway.pipeline.translate.errors import did_you_mean
from gateway.pipeline.translate.steps import SCALAR, NotScalarError, Step, Tables, compile_step, to_text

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
_new_scope: Final = partial(tuple.__new__, Scope)  # several times faster than `Scope._replace`
Path: TypeAlias = tuple[str | int, ...]


class MissingPathError(ValueError):
    """An error at the field path `.` in a shape. The shape's caller adds the actual path."""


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
        self._fields: Final = fields
        self._constants: Final = constants
        self._shapes: Final = shapes
        self._tables: Final = tables
        self._conversions: Final = conversions
        self._compiled: Final[dict[str, CompiledPart]] = {}
        self._open: Final[list[str]] = []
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
            return self._list(body, path)
        return CompiledPart(lambda _scope: body, WEIGHT_CONSTANT)

    # Objects and lists

    def _object(self, body: Mapping[str, Any], path: Path) -> CompiledPart:
        for key in body:
            if str(key).startswith("$"):
                self._add_problem((*path, key), repr(key), self._describe_choices(key, _DIRECTIVES))
        parts = [(str(key), self.compile(item, (*path, key))) for key, item in body.items()]
        weight = max((part.weight for _, part in parts), default=WEIGHT_CONSTANT)
        renders = [(key, part.make, part.weight == weight) for key, part in parts]

        def make(scope: Scope) -> Any:
            result: dict[str, Any] = {}
            is_found = not weight
            for key, render, is_decisive in renders:
                value = render(scope)
                if value is not ABSENT:
                    result[key] = value
                    is_found = is_found or is_decisive
            return result if result and is_found else ABSENT

        return CompiledPart(make, weight)

    def _list(self, body: Sequence[Any], path: Path) -> CompiledPart:
        parts = [self.compile(item, (*path, number)) for number, item in enumerate(body)]
        weight = weight_of(parts)

        def make(scope: Scope) -> Any:
            result: list[Any] = []
            is_found = not weight
            for part in parts:
                value = part.make(scope)
                if value is not ABSENT:
                    result += value if part.is_many else [value]
                    is_found = is_found or part.weight == weight
            return result if result and is_found else ABSENT

        return CompiledPart(make, weight)

    # Directives

    def _directive(self, body: Mapping[str, Any], path: Path) -> CompiledPart:
        rest = {key: item for key, item in body.items() if key not in _DIRECTIVES}
        if "$include" in body:
            return self._compile_include(body, path)
        alone = [key for key in _EXCLUSIVE_DIRECTIVES if key in body]
        if len(alone) > 1 or (alone and rest):
            actual = ", ".join([*alone, *rest])
            self._add_problem(path, actual, f"{alone[0]} without other keys")
            return CompiledPart(lambda _scope: ABSENT, WEIGHT_CONTENT)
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
                return CompiledPart(lambda _scope: ABSENT, WEIGHT_CONTENT)
            others = {key: item for key, item in shape.items() if key not in local_items}
            merged: dict[str, Any] = {}
            for key, item in body.items():
                merged |= others if key == "$include" else {key: item}
            self._includes += 1
            compiled_part = self.compile(merged, path)
            self._includes -= 1
            return compiled_part
        return self._conditional(
            self._compile_merge(self.compile(included, (*path, "$include")), local_items, path), body, path
        )

    def _compile_merge(
        self, included: CompiledPart, local_items: Mapping[str, Any], path: Path
    ) -> CompiledPart:
        rest = self._object({key: item for key, item in local_items.items() if key not in _DIRECTIVES}, path)

        def make(scope: Scope) -> Any:
            value, merged = included.make(scope), rest.make(scope)
            if not isinstance(value, dict):
                return merged if rest.weight else ABSENT
            if merged is ABSENT:
                return value
            for key, item in value.items():
                before = merged.get(key, [])
                if isinstance(item, list) and isinstance(before, list):
                    merged[key] = before + item
                else:
                    merged.setdefault(key, item)
            return merged

        return CompiledPart(make, max(included.weight, rest.weight))

    def _exclusive_directive(self, key: str, body: Any, path: Path) -> CompiledPart:
        path = (*path, key)
        if key == "$then":
            return self.compile(body, path)
        if key == "$refuse":
            return CompiledPart(lambda _scope: _reject(body), WEIGHT_CONTENT)
        if key in UUID_DIRECTIVES:
            inner, make = self.compile(body, path), UUID_DIRECTIVES[key]
            return CompiledPart(
                lambda scope: make(inner.make(scope), scope),
                WEIGHT_POINTER if key == "$link" else WEIGHT_CONTENT,
            )
        parts = [
            self.compile(item, (*path, number))
            for number, item in enumerate(body if isinstance(body, list) else [body])
        ]
        if key in _SEPARATORS:
            return CompiledPart(lambda scope: render_joined(parts, scope, _SEPARATORS[key]), WEIGHT_CONTENT)

        def first(scope: Scope) -> Any:
            for part in parts:
                value = part.make(scope)
                if value is not ABSENT:
                    return value[0] if part.is_many else value
            return ABSENT

        return CompiledPart(first, weight_of(parts))

    def _conditional(self, inner: CompiledPart, body: Mapping[str, Any], path: Path) -> CompiledPart:
        """Wrap a part in its conditions.

        `$when` maps field paths to allowed values. `$with` lists field paths that must have a value.
        """
        if "$null" in body:
            field_paths = body["$null"] if isinstance(body["$null"], list) else [body["$null"]]
            nulls = [self._nodes(str(field_path), (*path, "$null")) for field_path in field_paths]
            inner = if_null(inner, nulls, self._source.value)
        inner = self._compile_let(self._later(inner, body, path), body, path)
        conditions: list[tuple[Render, frozenset[str], Sequence[Render]]] = []
        when_clause = body.get("$when", {})
        if not isinstance(when_clause, Mapping):
            self._add_problem(
                (*path, "$when"), repr(when_clause), "a mapping of field paths to allowed values"
            )
            when_clause = {}
        for field_path, texts in when_clause.items():
            inner_path = (*path, "$when", field_path)
            allowed = texts if isinstance(texts, list) else [texts]
            fixed = list(takewhile(_is_fixed_text, allowed))
            computed = [self.compile(text, inner_path).make for text in allowed[len(fixed) :]]
            conditions.append((self._field_reader(field_path, inner_path), frozenset(fixed), computed))
        needed = body.get("$with", [])
        finds = [
            self._field_reader(field_path, (*path, "$with"))
            for field_path in (needed if isinstance(needed, list) else [needed])
        ]
        return if_conditions(inner, conditions, finds) if conditions or finds else inner

    def _later(self, inner: CompiledPart, body: Mapping[str, Any], path: Path) -> CompiledPart:
        if "$later" not in body:
            return inner
        times, path = body["$later"], (*path, "$later")
        if not isinstance(times, list) or len(times) != 2:
            self._add_problem(path, repr(times), "a list of two times")
            return inner
        return if_later(inner, self.compile(times[0], path).make, self.compile(times[1], path).make)

    def _compile_let(self, inner: CompiledPart, body: Mapping[str, Any], path: Path) -> CompiledPart:
        if "$let" not in body:
            return inner
        values, path = body["$let"], (*path, "$let")
        if not isinstance(values, Mapping):
            self._add_problem(path, repr(values), "name → value")
            return inner
        variables = {
            f"{_VARIABLE}{name}": self.compile(item, (*path, name)).make for name, item in values.items()
        }
        return with_variables(inner, variables)

    # Strings

    def _text(self, text: str, path: Path) -> CompiledPart:
        named = _PLACEHOLDER.findall(text)
        if not named:
            return CompiledPart(lambda _scope: text, WEIGHT_CONSTANT)
        parts = [self._placeholder(placeholder, path) for placeholder in named]
        if text == f"{{{named[0]}}}":
            return parts[0]
        weight = weight_of(parts)
        if any(part.is_many for part in parts):
            self._add_problem(
                path,
                "[*] inside a string",
                "a field path with a single value, or $lines: for one line per value",
            )
        fixed = _PLACEHOLDER.split(text)[::2]
        optional = [
            (field_path := placeholder.split("|")[0].strip()).endswith(_OPTIONAL)
            or field_path in self._constants
            for placeholder in named
        ]

        pieces = list(zip([part.make for part in parts], optional, fixed[1:], strict=True))

        def make(scope: Scope) -> Any:
            result = fixed[0]
            for render, may_be_missing, literal in pieces:
                value = render(scope)
                if value is ABSENT and not may_be_missing:
                    return ABSENT
                result += (value if type(value) is str else to_text(value)) + literal
            return result

        return CompiledPart(make, weight)

    def _placeholder(self, text: str, path: Path) -> CompiledPart:
        """Compile a placeholder such as `PID-3[*] | Identifier`: a field path and the steps applied to its
        value.
        """
        field_path, *names = [token.strip() for token in text.split("|")]
        field_path = field_path.removesuffix(_OPTIONAL)
        if field_path == _ITEM_NUMBER:
            return CompiledPart(lambda scope: scope.number, WEIGHT_CONSTANT)
        if field_path.startswith(_VARIABLE):
            variable_steps = self._steps(names, path)
            return CompiledPart(
                lambda scope: apply_steps(scope.fields.get(field_path, ABSENT), variable_steps, field_path),
                WEIGHT_CONSTANT,
            )
        if names and names[0] in self._shapes and field_path not in self._fields:
            return self._compile_shape(field_path, names, path)
        steps = self._steps(names, path)
        if field_path in self._fields or field_path in self._constants:
            steps = [*self._fields.get(field_path, self._constants.get(field_path, ())), *steps]
            weight = WEIGHT_CONTENT if field_path in self._fields else WEIGHT_CONSTANT
            return CompiledPart(
                lambda scope: apply_steps(scope.fields[field_path], steps, field_path), weight
            )
        find, read = self._nodes(field_path, path), self._source.value

        def value(node: Any) -> Any:
            try:
                raw_value = read(node)
            except ValueError as error:
                if isinstance(error, NotScalarError) and names[:1] == [SCALAR] and SCALAR not in self._tables:
                    return ABSENT
                raise (
                    MissingPathError(error) if field_path == "." else ValueError(f"{field_path}: {error}")
                ) from None
            if not steps and raw_value:
                return raw_value
            return apply_steps(raw_value, steps, field_path)

        def make(scope: Scope) -> Any:
            nodes = find(scope.node)
            return value(nodes[0]) if nodes else ABSENT

        def make_all(scope: Scope) -> Any:
            values = [value(node) for node in find(scope.node)]
            return [item for item in values if item is not ABSENT] or ABSENT

        is_many = _is_list(field_path)
        return CompiledPart(make_all if is_many else make, WEIGHT_CONTENT, is_many=is_many)

    def _compile_shape(self, field_path: str, names: Sequence[str], path: Path) -> CompiledPart:
        shape, find = self._shape(names[0], path), self._nodes(field_path, path)
        steps = self._steps(names[1:], path)
        is_many = _is_list(field_path) or shape.is_many

        render, weight = shape.make, max(shape.weight, WEIGHT_POINTER)
        if field_path == "." and not is_many and find is own_node:

            def make_here(scope: Scope) -> Any:
                value = render(scope if scope.number == 1 else scope._replace(number=1))
                return apply_steps(value, steps, names[0]) if steps else value

            return CompiledPart(make_here, weight)

        def make(scope: Scope) -> Any:
            if not (nodes := find(scope.node)):
                return ABSENT
            result: list[Any] = []
            _, fields, digest, numbered, _, texts = scope
            for number, node in enumerate(nodes, 1):
                try:
                    value = render(_new_scope((node, fields, digest, numbered, number, texts)))
                except MissingPathError as error:
                    raise (error if field_path == "." else ValueError(f"{field_path}: {error}")) from None
                if steps:
                    value = apply_steps(value, steps, names[0] if field_path == "." else field_path)
                if value is ABSENT:
                    continue
                if not is_many:
                    return value
                result += value if shape.is_many else [value]
            return result or ABSENT

        return CompiledPart(make, weight, is_many=is_many)

    def _shape(self, name: str, path: Path) -> CompiledPart:
        """Compile and cache a shape. A list shape is spliced into the list that uses it."""
        cached = self._compiled.get(name)
        if cached is not None:
            return cached
        if name in self._open or len(self._open) == DEPTH_MAX:
            self._add_problem(path, f"the shape {name} referring to itself", "no recursion")
            return CompiledPart(lambda _scope: ABSENT, WEIGHT_CONTENT)
        self._open.append(name)
        body = self._shapes[name]
        compiled_part = self.compile(body, ("shapes", name))
        self._open.pop()
        may_be_text = isinstance(body, str) or (
            isinstance(body, Mapping) and body.keys() <= _CACHED_DIRECTIVES
        )
        compiled_part = self._compiled[name] = CompiledPart(
            cached_text(compiled_part.make) if may_be_text else compiled_part.make,
            compiled_part.weight,
            is_many=compiled_part.is_many or isinstance(body, list),
        )
        return compiled_part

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

    def _field_reader(self, field_path: object, path: Path) -> Render:
        if not isinstance(field_path, str):
            self._add_problem(path, repr(field_path), "a field path as a string")
            return lambda _scope: ABSENT
        return self._placeholder(field_path, path).make

    def _nodes(self, field_path: str, path: Path) -> Callable[[Any], Sequence[Any]]:
        try:
            return self._source.nodes(field_path)
        except ValueError as error:
            actual, expected = split_found_expected(error)
            self._add_problem(path, actual, expected)
            return lambda _node: ()

    def _add_problem(self, path: Path, actual: str, expected: str) -> None:
        problem = Problem(path, actual, expected)
        if problem not in self.problems:
            self.problems.append(problem)

    @staticmethod
    def _describe_choices(name: object, choices: Sequence[str] | Mapping[str, Any]) -> str:
        return f"one of {', '.join(choices)}{did_you_mean(str(name), list(choices))}"


def _is_fixed_text(body: object) -> bool:
    return isinstance(body, str) and not _PLACEHOLDER.search(body)


def _is_list(field_path: str) -> bool:
    return "[*]" in field_path or "..]" in field_path


def _reject(reason: Any) -> NoReturn:
    raise ValueError(reason)
