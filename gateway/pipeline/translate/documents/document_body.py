"""Compiles the bodies of maps that convert one document type to another. See `body.py`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from gateway.core.documents.document import (
    ABSENT,
    Absent,
    BodyKind,
    Conversion,
    ConvertingKind,
    DocumentKind,
    Leaf,
    NodeKind,
)
from gateway.core.errors import Problem, split_found_expected
from gateway.pipeline.translate.body import BodyCompiler, Path
from gateway.pipeline.translate.body_code import function_of
from gateway.pipeline.translate.body_scope import Render, Scope
from gateway.pipeline.translate.documents.document_zone import convert_time, report_malformed, warn_source
from gateway.pipeline.translate.documents.json_document import KIND as JSON_KIND
from gateway.pipeline.translate.steps import CONVERSIONS, ZERO_TIME, Tables


def compile_body(
    body: Any,
    path: Path,
    *,
    source: DocumentKind,
    target: DocumentKind,
    shared: tuple[Mapping[str, Any], Tables],
    fields: Mapping[str, bool],
    constants: Mapping[str, bool],
    problems: list[Problem],
) -> Callable[[Scope], bytes | None] | None:
    """Compile a body into a function that renders a target document from a part of the source.

    Return None if errors were added to `problems`. `shared` holds the shapes and tables. `fields` and
    `constants` map each name to whether it is an ISO 8601 time. The function returns None if there is nothing
    to write.
    """
    if not isinstance(source, NodeKind) or not isinstance(target, BodyKind):
        actual = "a body, which these document types do not support"
        problems.append(Problem(path, actual, "set: {PATH: TEXT}"))
        return None
    compiler = BodyCompiler(
        source,
        fields={name: [target.time_to] if is_time else [] for name, is_time in fields.items()},
        constants={name: [target.time_to] if is_time else [] for name, is_time in constants.items()},
        shapes=shared[0],
        tables=shared[1],
        conversions=_conversions(source, target),
    )
    function = function_of(compiler.compile(body, path).expression)
    problems += compiler.problems
    try:
        write = target.write_body(body)
    except ValueError as error:
        actual, expected = split_found_expected(error)
        problems.append(Problem(path, actual, expected))
        return None

    def fill(scope: Scope) -> bytes | None:
        body = function.render(scope)
        return None if body is ABSENT else write(body)

    return None if compiler.problems else fill


def compile_field_body(
    body: Any,
    path: Path,
    *,
    source: DocumentKind,
    shared: tuple[Mapping[str, Any], Tables],
    fields: Iterable[str],
    constants: Iterable[str],
    problems: list[Problem],
) -> Render | None:
    """Compile the body of a field, whose times are ISO 8601. Return None if it has `problems`."""
    if not isinstance(source, NodeKind):
        problems.append(Problem(path, "a body, which this document type does not support", "at: PATH"))
        return None
    compiler = BodyCompiler(
        source,
        fields=dict.fromkeys(fields, ()),
        constants=dict.fromkeys(constants, ()),
        shapes=shared[0],
        tables=shared[1],
        conversions=_conversions(source, JSON_KIND),
    )
    function = function_of(compiler.compile(body, path).expression)
    problems += compiler.problems

    def render(scope: Scope) -> Any:
        return function.render(scope)  # which its first call replaces

    return None if compiler.problems else render


def _conversions(source: DocumentKind, target: DocumentKind) -> Mapping[str, Conversion]:
    """Return the conversions available in bodies.

    Times are parsed in the source format and written in the target's.
    """
    kind_conversions = [
        dict(kind.conversions) for kind in (source, target) if isinstance(kind, ConvertingKind)
    ]
    times: dict[str, Conversion] = {
        "time": lambda text: convert_time(source.time_from(text), target.time_to),
        "date": lambda text: target.time_to(source.time_from(text)[:10]),
    }
    times = {name: _unless_zeros(convert) for name, convert in times.items()}
    times["time-or-omit"] = _unless_malformed(times["time"])
    return {
        **CONVERSIONS,
        **times,
        "warn": warn_source,
        **{name: convert for several in kind_conversions for name, convert in several.items()},
    }


def _unless_malformed(convert: Conversion) -> Conversion:
    """Wrap a conversion so that a malformed time is left out and counted."""

    def converted(text: str) -> Leaf | Absent:
        try:
            return convert(text)
        except ValueError:
            report_malformed(text)
            return ABSENT

    return converted


def _unless_zeros(convert: Conversion) -> Conversion:
    """Wrap a conversion so that an all-zero time counts as an empty field."""
    return lambda text: ABSENT if ZERO_TIME.fullmatch(text) else convert(text)
