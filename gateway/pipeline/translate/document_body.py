"""Bodies of maps between two types of documents. See `body.py`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from gateway.core.document import ABSENT, BodyKind, Conversion, ConvertingKind, DocumentKind, NodeKind
from gateway.core.errors import Problem, found_and_expected
from gateway.pipeline.translate.body import BodyCompiler, Path
from gateway.pipeline.translate.body_parts import Make, Scope
from gateway.pipeline.translate.document_zone import with_zone
from gateway.pipeline.translate.json_document import KIND as JSON_KIND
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
    """What makes a document of each part of another; None where something is wrong: see `problems`.

    `shared`: shapes and tables. `fields`, `constants`: name → whether it is a time, in ISO 8601. What is
    returned gives None where there is nothing to be written.
    """
    if not isinstance(source, NodeKind) or not isinstance(target, BodyKind):
        found = "a body between types of documents that have none"
        problems.append(Problem(path, found, "set: {PLACE: TEXT}"))
        return None
    compiler = BodyCompiler(
        source,
        fields={name: [target.time_to] if is_time else [] for name, is_time in fields.items()},
        constants={name: [target.time_to] if is_time else [] for name, is_time in constants.items()},
        shapes=shared[0],
        tables=shared[1],
        conversions=_conversions(source, target),
    )
    made = compiler.compile(body, path)
    problems += compiler.problems
    try:
        write = target.write_body(body)
    except ValueError as error:
        found, expected = found_and_expected(error)
        problems.append(Problem(path, found, expected))
        return None

    def fill(scope: Scope) -> bytes | None:
        body = made.make(scope)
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
) -> Make | None:
    """Compile the body of a field, whose times are ISO 8601. Return None if it has `problems`."""
    if not isinstance(source, NodeKind):
        problems.append(Problem(path, "a body for a type of documents that has none", "at: PLACE"))
        return None
    compiler = BodyCompiler(
        source,
        fields=dict.fromkeys(fields, ()),
        constants=dict.fromkeys(constants, ()),
        shapes=shared[0],
        tables=shared[1],
        conversions=_conversions(source, JSON_KIND),
    )
    made = compiler.compile(body, path)
    problems += compiler.problems
    return None if compiler.problems else made.make


def _conversions(source: DocumentKind, target: DocumentKind) -> Mapping[str, Conversion]:
    """What bodies may make of a text; times as the source has them, written as the target has them."""
    own = [dict(kind.conversions) for kind in (source, target) if isinstance(kind, ConvertingKind)]
    times: dict[str, Conversion] = {
        "time": lambda text: target.time_to(with_zone(source.time_from(text))),
        "date": lambda text: target.time_to(source.time_from(text)[:10]),
    }
    times = {name: _unless_zeros(convert) for name, convert in times.items()}
    return {**CONVERSIONS, **times, **{name: one for several in own for name, one in several.items()}}


def _unless_zeros(convert: Conversion) -> Conversion:
    """Treat a time of zeros as an empty field."""
    return lambda text: ABSENT if ZERO_TIME.fullmatch(text) else convert(text)
