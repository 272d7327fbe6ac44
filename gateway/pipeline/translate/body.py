"""Bodies of documents that maps write: objects and lists with {places} in them, compiled once, and pure.

Whatever has places in it, and finds nothing at any of them, is left out: an object, a list, a text. So a map
needs no conditions for what a document does not have.

    identifier: ["{PID-3[*] | Identifier}"]     every repetition, each as the shape `Identifier` says
    gender: "{PID-8 | sex}"                     by a table
    system: {$first: ["{CX.4.1 | systems?}", "{CX.4.2 | oid}"]}

A shape is a body of its own. Its places may be those of the piece that it is used for: `CX.4.1`, `.family`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NoReturn, TypeAlias

from gateway.core.document import ABSENT, Conversion, NodeKind
from gateway.core.errors import Problem, found_and_expected
from gateway.pipeline.translate.body_parts import (
    FOUND,
    NUMBERS,
    POINTER,
    SAME,
    CompiledPart,
    Make,
    Scope,
    cached_text,
    if_later,
    if_null,
    joined,
    stepped,
    weight_of,
    with_variables,
)
from gateway.pipeline.translate.faults import nearest
from gateway.pipeline.translate.steps import Step, Tables, compile_step, plain_text

DEPTH_MAX: Final = 40  # of shapes in shapes
_PLACEHOLDER: Final = re.compile(r"\{([^{}]*)\}")
_OPTIONAL: Final = "?"
_NUMBER_OF: Final = "#"  # {#}: the first, second … piece of a list
_VARIABLE: Final = "@"  # {@name}: set by an enclosing `$let`
_ALONE: Final = ("$then", "$first", "$lines", "$words", "$uuid", "$identity", "$link", "$refuse")
_DIRECTIVES: Final = ("$when", "$with", "$null", "$include", *_ALONE, "$later", "$let")
_TEXTS: Final = frozenset({"$first", "$uuid", "$identity"})  # shapes whose texts are worth caching
_BETWEEN: Final = {"$lines": "\n", "$words": " "}  # texts that become one
Path: TypeAlias = tuple[str | int, ...]


class UnplacedError(ValueError):
    """What is wrong at the place `.` of a shape: whoever uses the shape knows where that is."""


class BodyCompiler:
    """Compiles the bodies of one map. What is wrong is collected in `problems`."""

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
        """`fields`: names that may stand where places do → what is made of each before all else.

        `constants`: the same for names that say nothing of what stands in a document.
        """
        self._source: Final = source
        self._fields: Final = fields
        self._constants: Final = constants
        self._shapes: Final = shapes
        self._tables: Final = tables
        self._conversions: Final = conversions
        self._compiled: Final[dict[str, CompiledPart]] = {}
        self._open: Final[list[str]] = []
        self._includes = 0  # that are open
        self._is_endless = False
        self.problems: Final[list[Problem]] = []

    def compile(self, body: Any, path: Path) -> CompiledPart:
        """Any body. Raises nothing: see `problems`."""
        if isinstance(body, str):
            return self._text(body, path)
        if isinstance(body, Mapping):
            has_directive = any(key in _DIRECTIVES for key in body)
            return self._directive(body, path) if has_directive else self._object(body, path)
        if isinstance(body, list):
            return self._list(body, path)
        return CompiledPart(lambda _scope: body, SAME)

    # Objects and lists

    def _object(self, body: Mapping[str, Any], path: Path) -> CompiledPart:
        for key in body:
            if str(key).startswith("$"):
                self._wrong((*path, key), repr(key), self._listed(key, _DIRECTIVES))
        parts = [(str(key), self.compile(one, (*path, key))) for key, one in body.items()]
        weight = max((part.weight for _, part in parts), default=SAME)

        def make(scope: Scope) -> Any:
            found: dict[str, Any] = {}
            is_found = not weight
            for key, part in parts:
                value = part.make(scope)
                if value is not ABSENT:
                    found[key] = value
                    is_found = is_found or part.weight == weight
            return found if found and is_found else ABSENT

        return CompiledPart(make, weight)

    def _list(self, body: Sequence[Any], path: Path) -> CompiledPart:
        parts = [self.compile(one, (*path, number)) for number, one in enumerate(body)]
        weight = weight_of(parts)

        def make(scope: Scope) -> Any:
            found: list[Any] = []
            is_found = not weight
            for part in parts:
                value = part.make(scope)
                if value is not ABSENT:
                    found += value if part.is_many else [value]
                    is_found = is_found or part.weight == weight
            return found if found and is_found else ABSENT

        return CompiledPart(make, weight)

    # Directives

    def _directive(self, body: Mapping[str, Any], path: Path) -> CompiledPart:
        rest = {key: one for key, one in body.items() if key not in _DIRECTIVES}
        if "$include" in body:
            return self._included(body, path)
        alone = [key for key in _ALONE if key in body]
        if len(alone) > 1 or (alone and rest):
            found = ", ".join([*alone, *rest])
            self._wrong(path, found, f"{alone[0]} alone")
            return CompiledPart(lambda _scope: ABSENT, FOUND)
        inner = self._alone(alone[0], body[alone[0]], path) if alone else self._object(rest, path)
        return self._conditional(inner, body, path)

    def _included(self, body: Mapping[str, Any], path: Path) -> CompiledPart:
        """An object with what another one has, too; its own keys win.

        `$include` has the name of a shape, whose keys are taken as if they stood here, or a body of its own.
        """
        included = body["$include"]
        own = {key: one for key, one in body.items() if key != "$include"}
        if isinstance(included, str) and not _PLACEHOLDER.search(included):
            shape = self._shapes.get(included)
            if not isinstance(shape, Mapping):
                self._wrong(
                    (*path, "$include"), f"no object {included!r}", self._listed(included, self._shapes)
                )
                shape = {}
            if self._is_endless or self._includes == DEPTH_MAX:
                self._is_endless = True  # nothing more is included, or two of them would go on for years
                self._wrong(("shapes", included), f"the shape {included} within itself", "another one")
                return CompiledPart(lambda _scope: ABSENT, FOUND)
            others = {key: one for key, one in shape.items() if key not in own}
            merged: dict[str, Any] = {}
            for key, one in body.items():
                merged |= others if key == "$include" else {key: one}
            self._includes += 1
            made = self.compile(merged, path)
            self._includes -= 1
            return made
        return self._conditional(
            self._merged(self.compile(included, (*path, "$include")), own, path), body, path
        )

    def _merged(self, included: CompiledPart, own: Mapping[str, Any], path: Path) -> CompiledPart:
        rest = self._object({key: one for key, one in own.items() if key not in _DIRECTIVES}, path)

        def make(scope: Scope) -> Any:
            value, found = included.make(scope), rest.make(scope)
            if not isinstance(value, dict):
                return found if rest.weight else ABSENT
            if found is ABSENT:
                return value
            for key, one in value.items():
                before = found.get(key, [])
                if isinstance(one, list) and isinstance(before, list):
                    found[key] = before + one
                else:
                    found.setdefault(key, one)
            return found

        return CompiledPart(make, max(included.weight, rest.weight))

    def _alone(self, key: str, body: Any, path: Path) -> CompiledPart:
        path = (*path, key)
        if key == "$then":
            return self.compile(body, path)
        if key == "$refuse":
            return CompiledPart(lambda _scope: _refuse(body), FOUND)
        if key in NUMBERS:
            inner, make = self.compile(body, path), NUMBERS[key]
            return CompiledPart(
                lambda scope: make(inner.make(scope), scope), POINTER if key == "$link" else FOUND
            )
        parts = [
            self.compile(one, (*path, number))
            for number, one in enumerate(body if isinstance(body, list) else [body])
        ]
        if key in _BETWEEN:
            return CompiledPart(lambda scope: joined(parts, scope, _BETWEEN[key]), FOUND)

        def first(scope: Scope) -> Any:
            for part in parts:
                value = part.make(scope)
                if value is not ABSENT:
                    return value[0] if part.is_many else value
            return ABSENT

        return CompiledPart(first, weight_of(parts))

    def _conditional(self, inner: CompiledPart, body: Mapping[str, Any], path: Path) -> CompiledPart:
        """`$when`: place → texts, of which one must stand there; `$with`: places that must have something."""
        if "$null" in body:
            places = body["$null"] if isinstance(body["$null"], list) else [body["$null"]]
            nulls = [self._nodes(str(one), (*path, "$null")) for one in places]
            inner = if_null(inner, nulls, self._source.value)
        inner = self._let(self._later(inner, body, path), body, path)
        wanted: list[tuple[Make, Sequence[CompiledPart]]] = []
        when = body.get("$when", {})
        if not isinstance(when, Mapping):
            self._wrong((*path, "$when"), repr(when), "place → what must stand there")
            when = {}
        for place, texts in when.items():
            inner_path = (*path, "$when", place)
            several = [
                self.compile(text, inner_path) for text in (texts if isinstance(texts, list) else [texts])
            ]
            wanted.append((self._place(place, inner_path), several))
        needed = body.get("$with", [])
        finds = [
            self._place(place, (*path, "$with"))
            for place in (needed if isinstance(needed, list) else [needed])
        ]
        if not wanted and not finds:
            return inner

        def make(scope: Scope) -> Any:
            for find, texts in wanted:
                found = find(scope)
                known = {plain_text(one) for one in (found if isinstance(found, list) else [found])}
                if not any(plain_text(text.make(scope)) in known for text in texts):
                    return ABSENT
            for find in finds:
                if find(scope) is ABSENT:
                    return ABSENT
            return inner.make(scope)

        return CompiledPart(make, inner.weight, inner.is_many)

    def _later(self, inner: CompiledPart, body: Mapping[str, Any], path: Path) -> CompiledPart:
        if "$later" not in body:
            return inner
        times, path = body["$later"], (*path, "$later")
        if not isinstance(times, list) or len(times) != 2:
            self._wrong(path, repr(times), "a list of two times")
            return inner
        return if_later(inner, self.compile(times[0], path).make, self.compile(times[1], path).make)

    def _let(self, inner: CompiledPart, body: Mapping[str, Any], path: Path) -> CompiledPart:
        if "$let" not in body:
            return inner
        values, path = body["$let"], (*path, "$let")
        if not isinstance(values, Mapping):
            self._wrong(path, repr(values), "name → value")
            return inner
        made = {f"{_VARIABLE}{name}": self.compile(one, (*path, name)).make for name, one in values.items()}
        return with_variables(inner, made)

    # Texts

    def _text(self, text: str, path: Path) -> CompiledPart:
        named = _PLACEHOLDER.findall(text)
        if not named:
            return CompiledPart(lambda _scope: text, SAME)
        parts = [self._placeholder(one, path) for one in named]
        if text == f"{{{named[0]}}}":
            return parts[0]
        weight = weight_of(parts)
        if any(part.is_many for part in parts):
            self._wrong(path, "[*] within a text", "a place with one value, or $lines: a line for each")
        fixed = _PLACEHOLDER.split(text)[::2]
        optional = [
            (place := one.split("|")[0].strip()).endswith(_OPTIONAL) or place in self._constants
            for one in named
        ]

        def make(scope: Scope) -> Any:
            pieces = [fixed[0]]
            for part, may_be_missing, behind in zip(parts, optional, fixed[1:], strict=True):
                value = part.make(scope)
                if value is ABSENT and not may_be_missing:
                    return ABSENT
                pieces += [plain_text(value), behind]
            return "".join(pieces)

        return CompiledPart(make, weight)

    def _placeholder(self, text: str, path: Path) -> CompiledPart:
        """`PID-3[*] | Identifier`: a place, and what is made of what stands there, step by step."""
        place, *names = [one.strip() for one in text.split("|")]
        place = place.removesuffix(_OPTIONAL)
        if place == _NUMBER_OF:
            return CompiledPart(lambda scope: scope.number, SAME)
        if place.startswith(_VARIABLE):
            own = self._steps(names, path)
            return CompiledPart(lambda scope: stepped(scope.fields.get(place, ABSENT), own, place), SAME)
        if names and names[0] in self._shapes and place not in self._fields:
            return self._shaped(place, names, path)
        steps = self._steps(names, path)
        if place in self._fields or place in self._constants:
            steps = [*self._fields.get(place, self._constants.get(place, ())), *steps]
            weight = FOUND if place in self._fields else SAME
            return CompiledPart(lambda scope: stepped(scope.fields[place], steps, place), weight)
        find = self._nodes(place, path)

        def value(node: Any) -> Any:
            try:
                found = self._source.value(node)
            except ValueError as error:
                raise (UnplacedError(error) if place == "." else ValueError(f"{place}: {error}")) from None
            return stepped(found, steps, place)

        def make(scope: Scope) -> Any:
            nodes = find(scope.node)
            return value(nodes[0]) if nodes else ABSENT

        def make_all(scope: Scope) -> Any:
            found = [value(node) for node in find(scope.node)]
            return [one for one in found if one is not ABSENT] or ABSENT

        is_many = _is_list(place)
        return CompiledPart(make_all if is_many else make, FOUND, is_many=is_many)

    def _shaped(self, place: str, names: Sequence[str], path: Path) -> CompiledPart:
        shape, find = self._shape(names[0], path), self._nodes(place, path)
        steps = self._steps(names[1:], path)
        is_many = _is_list(place) or shape.is_many

        def make(scope: Scope) -> Any:
            found: list[Any] = []
            for number, node in enumerate(find(scope.node), 1):
                try:
                    value = shape.make(scope._replace(node=node, number=number))
                except UnplacedError as error:
                    raise (error if place == "." else ValueError(f"{place}: {error}")) from None
                if steps:
                    value = stepped(value, steps, names[0] if place == "." else place)
                if value is ABSENT:
                    continue
                if not is_many:
                    return value
                found += value if shape.is_many else [value]
            return found or ABSENT

        return CompiledPart(make, max(shape.weight, POINTER), is_many=is_many)

    def _shape(self, name: str, path: Path) -> CompiledPart:
        """Compiled once; a list is spliced into the list in which it is used."""
        known = self._compiled.get(name)
        if known is not None:
            return known
        if name in self._open or len(self._open) == DEPTH_MAX:
            self._wrong(path, f"the shape {name} within itself", "another one")
            return CompiledPart(lambda _scope: ABSENT, FOUND)
        self._open.append(name)
        body = self._shapes[name]
        made = self.compile(body, ("shapes", name))
        self._open.pop()
        may_be_text = isinstance(body, str) or (isinstance(body, Mapping) and body.keys() <= _TEXTS)
        made = self._compiled[name] = CompiledPart(
            cached_text(made.make) if may_be_text else made.make,
            made.weight,
            is_many=made.is_many or isinstance(body, list),
        )
        return made

    def _steps(self, names: Sequence[str], path: Path) -> Sequence[Step]:
        steps = []
        for name in names:
            step = compile_step(name, self._tables, self._conversions)
            if step is None:
                known = [*self._shapes, *self._tables, *self._conversions]
                self._wrong(path, f"no shape, table or conversion {name!r}", self._listed(name, known))
            else:
                steps.append(step)
        return steps

    # Places

    def _place(self, place: object, path: Path) -> Make:
        if not isinstance(place, str):
            self._wrong(path, repr(place), "a place, as a text")
            return lambda _scope: ABSENT
        return self._placeholder(place, path).make

    def _nodes(self, place: str, path: Path) -> Callable[[Any], Sequence[Any]]:
        try:
            return self._source.nodes(place)
        except ValueError as error:
            found, expected = found_and_expected(error)
            self._wrong(path, found, expected)
            return lambda _node: ()

    def _wrong(self, path: Path, found: str, expected: str) -> None:
        problem = Problem(path, found, expected)
        if problem not in self.problems:
            self.problems.append(problem)

    @staticmethod
    def _listed(name: object, known: Sequence[str] | Mapping[str, Any]) -> str:
        return f"one of {', '.join(known)}{nearest(str(name), list(known))}"


def _is_list(place: str) -> bool:
    return "[*]" in place or "..]" in place


def _refuse(reason: Any) -> NoReturn:
    raise ValueError(reason)
