"""The implementation of `gateway documents preview`."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import click

from gateway.core.documents.document_editing import Content
from gateway.core.errors import GatewayError
from gateway.core.formatting import format_count
from gateway.features.documents.api import EditPreview, FieldChange
from gateway.terminal.json_output import emit, fields_of, is_json
from gateway.terminal.text import echo

_FAILURES: Final = {"failed": "be dead-lettered", "dropped": "not be sent", "waiting": "wait"}
_SUMMARIES: Final = {
    "unchanged": "the edit changes nothing",
    "original": "no edit, the original is sent",
}


def preview_file(
    file: Path,
    config: Path,
    *,
    source: str | None,
    destination: str | None,
    envelope: Mapping[str, str],
    output: Path | None,
) -> bool:
    """Print what the routes of a configuration do with each document in a file.

    Return whether all are routed and every edit applies. Raises `GatewayError`.
    """
    from gateway.config.document_models import DocumentsSpec
    from gateway.config.load import load
    from gateway.config.parsing.scalars import choice
    from gateway.features.documents.preview import files
    from gateway.features.documents.preview.outputs import Previewer
    from gateway.pipeline.plan.document_kinds import DocumentKinds
    from gateway.pipeline.plan.kinds import kinds

    whole = files.file_content(file)
    section = load(config, kinds()).section(DocumentsSpec)
    if section is None or not section.sources:
        raise GatewayError(f"{config}: found no document source, expected `documents` in the configuration")
    if destination is not None and destination not in section.destinations:
        expected = choice(destination, section.destinations)
        raise click.BadParameter(f"found {destination!r}, expected {expected}", param_hint=["--for"])
    previewer = Previewer(section, DocumentKinds())
    try:
        source = files.choose_source(previewer, whole, name=source, destination=destination)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint=["--source"]) from None
    model = section.sources[source].model
    fields, is_ok, title = {**files.default_envelope(model), **envelope}, True, str(file)
    for path in files.missing_envelope(section, source, fields, destination=destination):
        option = "--" + path.removeprefix("$").replace("_", "-")
        echo(f"{file}: the routes use {path}, which is empty in this preview: pass {option}", err=True)
    try:
        documents = files.split_file(whole, model, previewer.kind_of(source))
        if output is not None and len(documents) > 1:
            raise click.UsageError(f"found {len(documents)} documents in {file}, expected one for --output")
        for number, received in enumerate(documents, 1):
            content = files.as_stored(received, model)
            title = f"{file}, document {number}" if len(documents) > 1 else str(file)
            outputs = previewer.outputs(model.type, content, source=source, fields=fields)
            outputs = {name: result for name, result in outputs.items() if destination in {None, name}}
            previews = previewer.describe(model.type, content, outputs)
            is_ok &= print_previews(f"{title} from {source}", previews, destination)
            if output is not None and is_ok:
                assert destination is not None
                _save_all(outputs[destination].documents, output)
    except ValueError as error:
        raise GatewayError(f"{title}: {error}") from None
    return is_ok


def _save_all(documents: Sequence[Content], path: Path) -> None:
    """Write a document to `path`, or several to numbered files beside it."""
    if not documents:
        raise GatewayError(f"{path}: not written, because the destination gets nothing, or a map's output")
    for number, content in enumerate(documents, 1):
        _save(content, path.with_stem(f"{path.stem}-{number}") if len(documents) > 1 else path)


def _save(content: Content, path: Path) -> None:
    """Write a document to a new file that only its owner can read."""
    try:
        with open(path, "xb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
            try:
                file.writelines(content.chunks())
                file.flush()
            except BaseException:
                path.unlink()
                raise
    except OSError as error:
        raise GatewayError(f"{path}: cannot be written: {error.strerror or error}") from None


def print_previews(title: str, previews: Sequence[EditPreview], destination: str | None) -> bool:
    """Print the results for one destination or for all. Return whether there is one and no edit fails."""
    previews = [preview for preview in previews if destination in {None, preview.destination}]
    if not previews:
        echo(f"{title}: no route sends this document{f' to {destination}' if destination else ''}", err=True)
    for preview in previews:
        target = ", ".join(filter(None, (preview.destination, preview.part)))
        emit(fields_of(preview, document=title), f"{title} to {target}: {_summary(preview)}")
        for line in () if is_json() else change_lines(preview.changes, preview.left_out):
            click.echo(line)
    return bool(previews) and all(preview.outcome not in {"failed", "waiting"} for preview in previews)


def _summary(preview: EditPreview) -> str:
    if preview.outcome in _FAILURES:
        return f"would {_FAILURES[preview.outcome]}: {preview.reason}"
    parts = [_SUMMARIES[preview.outcome]] if preview.outcome in _SUMMARIES else []
    if preview.reason:
        parts.append(f"the edit applies, but {preview.reason}")
    elif preview.changes:
        parts.append(f"{format_count(len(preview.changes) + preview.left_out, 'field')} changed")
    if preview.maps:
        parts.append(f"the output of {', '.join(preview.maps)} is sent")
    return "; ".join(parts)


def change_lines(changes: Sequence[FieldChange], left_out: int) -> Iterator[str]:
    """Yield the changes as a diff: - is before, + is after."""
    for change in changes:
        yield "  " + visible(f"{change.path}  {change.name}".rstrip())
        for sign, text, colour in (("-", change.before, "red"), ("+", change.after, "green")):
            if text is not None:
                yield "    " + click.style(f"{sign} {visible(text) or '(empty)'}", fg=colour)
    if left_out:
        yield f"  and {format_count(left_out, 'further field')}"


def visible(text: str) -> str:
    """Escape control characters, so that they are seen and do not act on the terminal."""
    return "".join(letter if letter.isprintable() else ascii(letter)[1:-1] for letter in text)
