"""Checks the edits of routes, and reads their lookup tables."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from itertools import combinations, product
from pathlib import Path
from typing import Final

from gateway.config.document_edits import Lookup, LookupTables, TableColumns
from gateway.config.document_models import ANY_FILE, DocumentRoute, DocumentsSpec
from gateway.config.faults import locate
from gateway.config.parsing.tree import Mapping, Node, Scalar, Sequence
from gateway.config.referenced_files import Connection, ReferencedFile
from gateway.config.resolve.reading import SectionReader
from gateway.core.documents.document_editing import EditableKind
from gateway.core.errors import PathPart, split_found_expected
from gateway.features.documents.checks.edit_warnings import step_warnings
from gateway.features.documents.checks.envelope_checks import envelope_errors
from gateway.features.documents.checks.route_overlap import are_disjoint
from gateway.features.documents.routes import where_of
from gateway.pipeline.edit.templates import envelope_uses

_EVERY: Final = "*"


def table_files(section: Node, directory: Path) -> list[Path]:
    """Return the existing lookup tables that a `documents` section names, even if it has errors."""
    nodes = [section]
    for key in ("routes", _EVERY, "edit", _EVERY, "lookup", _EVERY):
        nodes = [child for node in nodes for child in _children(node, key)]
    nodes += [child for node in nodes for child in _children(node, "table")]
    names = [node.value for node in nodes if isinstance(node, Scalar) and isinstance(node.value, str)]
    return [path for name in dict.fromkeys(names) if (path := directory / name).is_file()]


def _children(node: Node, key: str) -> list[Node]:
    if isinstance(node, Mapping):
        return [child for name, child in node.items.items() if key in (_EVERY, name)]
    return node.items if isinstance(node, Sequence) and key == _EVERY else []


def read_tables(
    reading: SectionReader, routes: list[DocumentRoute]
) -> tuple[LookupTables, frozenset[TableColumns]]:
    """Return the tables of all `lookup` steps, and which are unusable. Those are reported, and empty."""
    tables: dict[TableColumns, dict[str, str]] = {}
    uses = [
        (lookup, ("routes", number, "edit", index, "lookup", name))
        for number, route in enumerate(routes)
        for index, step in enumerate(route.edit or ())
        for name, lookup in (step.lookup or {}).items()
    ]
    for lookup, path in sorted(uses, key=lambda use: use[0].missing != "keep"):  # `keep` has more warnings
        if lookup.columns not in tables:
            tables[lookup.columns] = _read_table(reading, lookup, path)
    return tables, frozenset(columns for columns, table in tables.items() if not table)


def _read_table(reading: SectionReader, lookup: Lookup, path: tuple[PathPart, ...]) -> dict[str, str]:
    from gateway.features.documents.checks.lookup_tables import read_lookup_table

    file = reading.host.directory / lookup.table
    try:
        table = read_lookup_table(reading.host.sources.read(file), lookup, partial(reading.warning, path))
    except OSError as error:
        reading.error(path, f"no table {file} ({error.strerror})", "a CSV file, relative to the main file")
    except ValueError as error:
        if reading.faults.may_stop(connection := Connection("lookup", lookup.table)):
            reading.faults.referenced_files.append(
                ReferencedFile(path=file.absolute(), key="table", connection=connection, error=str(error))
            )
        else:
            found, expected = split_found_expected(error)
            reading.error(path, found, expected or "the name of a CSV file")
    else:
        reading.result.files.append(str(file.absolute()))
        return table
    return {}


def check_edits(reading: SectionReader, spec: DocumentsSpec) -> None:
    """Report invalid steps, and routes that would send one document to a destination in two versions."""
    if not any(route.edit for route in spec.routes):
        return
    for number, route in enumerate(spec.routes):
        if route.edit:
            for path, found, expected in _edit_errors(reading, spec, route):
                reading.error(("routes", number, "edit", *path), found, expected)
            kinds = [
                reading.host.kinds.document_types.get(name) for name in route.carried_types(spec.sources)
            ]
            for index, step in enumerate(route.edit):
                if step.function is not None:
                    position = locate(
                        reading.node, ("routes", number, "edit", index, "python"), reading.place
                    )
                    reading.faults.plugin_functions.append((position, step.function))
                for item in step_warnings(step, kinds, spec.tables):
                    reading.warning(("routes", number, "edit", index, *item.path), item.found, item.expected)
            _warn_of_discarded_fields(reading, spec, number)
    for (number, route), (later_number, later) in combinations(enumerate(spec.routes), 2):
        is_other_version = route.map == later.map and route.edit_id != later.edit_id
        if is_other_version and (names := _shared_destinations(spec, route, later)):
            version = "unedited" if not route.edit else "with another edit" if later.edit else "edited"
            reading.error(
                ("routes", later_number, "to"),
                f"a route to {', '.join(names)}, to which route {number + 1} can send the same document "
                f"{version}",
                "one version of a document for each destination: use one route with `when` in its steps, or "
                "separate the routes by `from`, `type`, or `where` on the same path without [*]",
            )


def _warn_of_discarded_fields(reading: SectionReader, spec: DocumentsSpec, number: int) -> None:
    """Warn of steps whose result a destination of the route removes or overwrites."""
    route = spec.routes[number]
    models = {name: spec.destinations[name].model for name in route.to if name in spec.destinations}
    for index, step in enumerate(route.edit or ()):
        for key, paths in step.writes.items() if route.map is None else ():
            for path, name in product(paths, models):
                with suppress(ValueError):  # an invalid path is already reported
                    if setting := models[name].discards_edit(path, each=step.each):
                        reading.warning(
                            ("routes", number, "edit", index, key, path),
                            f"a value for {path}, which `{setting}` of {name} discards after the edit",
                            "a field that it keeps",
                        )


def _edit_errors(
    reading: SectionReader, spec: DocumentsSpec, route: DocumentRoute
) -> Iterator[tuple[tuple[PathPart, ...], str, str]]:
    from gateway.pipeline.edit.steps import InvalidEditError, compile_edit

    if route.map is not None and any(step.extract for step in route.edit or ()):
        yield (), "extract and map in one route", "a route for each: a map cannot read the file"
    kinds, steps = reading.host.kinds.document_types, route.edit or ()
    types = route.carried_types(spec.sources)
    for type_ in types:
        kind: object = kinds.get(type_)
        if isinstance(kind, EditableKind):
            try:
                compile_edit(steps, kind, spec.tables)
            except InvalidEditError as error:
                hint = f", in documents of type {type_}" if len(types) > 1 else ""
                yield from ((item.path, item.found, item.expected + hint) for item in error.problems)
        elif kind is not None or type_ == ANY_FILE:  # an unknown type is already reported
            yield (
                (),
                f"an edit for documents of type {type_}, which cannot be edited",
                "`type` at the source, or `from` or `type` in this route to leave these documents out",
            )
    sources = [spec.sources[name] for name in route.carried_sources(spec.sources)]
    for index, step in enumerate(steps):
        for position, path in envelope_uses(step):
            patterns = step.when[path] if position[0] == "when" else ()
            for found, expected in envelope_errors(path, patterns, sources):
                yield (index, *position), found, expected


def _shared_destinations(spec: DocumentsSpec, first: DocumentRoute, second: DocumentRoute) -> list[str]:
    """Return the destinations to which both routes may send the same document."""
    shared: list[str] = []
    if set(first.carried_sources(spec.sources)).intersection(second.carried_sources(spec.sources)):
        for name in first.to:
            if name in second.to and name in spec.destinations:
                with suppress(ValueError):  # an invalid address is already reported
                    if not are_disjoint(where_of(spec, first, name), where_of(spec, second, name)):
                        shared.append(name)
    return shared
