"""Runs the test cases of edits through a site's routes, without a running gateway."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import zip_longest
from pathlib import Path
from typing import Any, Final

from gateway.config.document_models import DocumentsSpec
from gateway.config.mapfiles.edit_cases import EditCase
from gateway.config.parsing.scalars import choice
from gateway.core.documents.document import BinaryKind, DocumentKind
from gateway.core.documents.document_editing import Content, EditableKind
from gateway.core.errors import StorageError
from gateway.core.formatting import first_few, format_count
from gateway.core.poison import isolated
from gateway.features.documents.preview.changes import changed_fields, outline, shortened
from gateway.features.documents.preview.files import as_stored, choose_source, default_envelope, file_content
from gateway.features.documents.preview.outputs import Output, Previewer
from gateway.features.documents.translation import read_head
from gateway.pipeline.maps.difference import Difference, to_text
from gateway.pipeline.plan.document_kinds import DocumentKinds
from gateway.pipeline.plan.documents import as_bytes

_ROUTES_NAMED_MAX: Final = 3


class EditCases:
    """Implements `EditCaseRunner`."""

    def __init__(self, section: DocumentsSpec) -> None:
        self._previewer: Final = Previewer(section, DocumentKinds())
        self._covered: Final[set[int]] = set()

    def run(self, case: EditCase, folder: Path) -> Sequence[Difference]:
        """Run a case whose file is in `folder`, and return how the result differs from the expected one."""
        try:
            with isolated(ValueError, StorageError):
                return list(self._run(case, folder))
        except (ValueError, StorageError) as error:
            return [Difference(case.to, "a valid test case", str(error))]

    def coverage(self) -> str:
        """Describe which routes with an edit the cases have used so far. Empty if there is no such route."""
        routes = {index: route for index, route in enumerate(self._previewer.section.routes) if route.edit}
        missing = [
            f"route {index + 1} to {', '.join(route.to)}"
            for index, route in routes.items()
            if index not in self._covered
        ]
        if not missing:
            return f"all {len(routes)} edits covered" if routes else ""
        named = first_few(missing, _ROUTES_NAMED_MAX)
        return f"{len(routes) - len(missing)} of {len(routes)} edits covered; not covered: {named}"

    def _run(self, case: EditCase, folder: Path) -> Iterator[Difference]:
        previewer, section = self._previewer, self._previewer.section
        if case.to not in section.destinations:
            raise ValueError(f"to: found {case.to!r}, expected {choice(case.to, section.destinations)}")
        source, content = self._input(case, folder)
        model = section.sources[source].model
        envelope = default_envelope(model) | case.envelope
        content = as_stored(content, model)
        try:
            outputs = previewer.outputs(model.type, content, source=source, fields=envelope)
        except ValueError as error:
            outputs = {case.to: Output(error=str(error))}
        output = outputs.get(case.to, Output(error=f"no route sends this document to {case.to}"))
        self._covered.update(output.routes)
        if output.error:
            if case.refused is None or case.refused not in output.error:
                expected = f"refused: {case.refused}" if case.refused else "a document"
                yield Difference(case.to, expected, f"refused: {output.error}")
        elif case.refused is not None:
            yield Difference(case.to, f"refused: {case.refused}", "a document")
        elif not (documents := output.documents):
            yield Difference(case.to, "the edited document", f"the output of {', '.join(output.maps)}")
        elif (case.part or 1) > len(documents) or (case.part is None and len(documents) > 1):
            expected = f"part {case.part}" if case.part else "one document, or `part` in the case"
            yield Difference(case.to, expected, format_count(len(documents), "part"))
        else:
            yield from _differences(case, previewer.kind_of(source), content, documents[(case.part or 1) - 1])

    def _input(self, case: EditCase, folder: Path) -> tuple[str, Content]:
        """Return the source and the document of a case."""
        previewer = self._previewer
        content = file_content(folder / case.file) if case.file else Content.of(as_bytes(case.document))
        try:
            source = choose_source(previewer, content, name=case.source, destination=case.to)
        except ValueError as error:
            raise ValueError(f"from: {error}") from None
        kind: object = previewer.kind_of(source)
        if isinstance(kind, BinaryKind) and isinstance(case.document, dict):
            content = Content.of(kind.example(case.document))
        return source, content


def _differences(
    case: EditCase, kind: DocumentKind | None, before: Content, after: Content
) -> Iterator[Difference]:
    if isinstance(case.expect, list):
        lines = [_decode(line) for line in read_head(after, 0).splitlines()]
        pairs = zip_longest(case.expect, lines)
        yield from (Difference(case.to, expected, found) for expected, found in pairs if expected != found)
    elif case.expect is not None:
        yield from _field_differences(case.to, case.expect, kind, after)
    if case.changed is not None:
        yield from _change_differences(case.to, case.changed, kind, before, after)


def _field_differences(
    destination: str, expected: Mapping[str, Any], kind: object, content: Content
) -> Iterator[Difference]:
    """Compare fields, which are read as the `when` of a step reads them."""
    if not isinstance(kind, EditableKind):
        raise ValueError("expect: found field paths, expected a source whose `type` can be edited")
    draft = kind.draft(content)
    for path, wanted in expected.items():
        try:
            texts = [text for text in draft.texts(kind.edit_path(path, "read"), None) if text]
        except ValueError as error:
            raise ValueError(f"expect: {path}: {error}") from None
        wanted_texts = wanted if isinstance(wanted, list) else [wanted] if wanted else []
        if texts != wanted_texts:
            yield Difference(destination, f"{path}: {_listed(wanted_texts)}", f"{path}: {_listed(texts)}")


def _change_differences(
    destination: str, expected: Sequence[str], kind: DocumentKind | None, before: Content, after: Content
) -> Iterator[Difference]:
    changes = []
    if kind is not None and after is not before:
        changes = list(changed_fields(outline(kind, before), outline(kind, after)))
    for path in expected:
        if not any(_is_within(change.path, path) for change in changes):
            yield Difference(destination, f"{path}: changed", f"{path}: not among the changed fields")
    for change in map(shortened, changes):
        if not any(_is_within(change.path, path) for path in expected):
            old, new = ("nothing" if text is None else text for text in (change.before, change.after))
            yield Difference(destination, f"{change.path}: {old}", f"{change.path}: {new}")


def _decode(line: bytes) -> str:
    try:
        return line.decode("utf-8-sig")
    except UnicodeDecodeError:
        return line.decode("latin-1")


def _is_within(path: str, outer: str) -> bool:
    """Return whether a field path equals another, or is below it."""
    return path.startswith(outer) and path[len(outer) : len(outer) + 1] in {"", "-", ".", "["}


def _listed(texts: Sequence[str]) -> str:
    return to_text(texts) if len(texts) > 1 else texts[0] if texts else "nothing"
