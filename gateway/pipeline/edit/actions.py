"""The actions of edit steps. Each applies one path to all the scopes that its step has selected."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from gateway.config.document_edits import Lookup
from gateway.core.documents.document_editing import EditPath, PendingWrite, Placeholder, Scope, TextTemplate
from gateway.core.matching.regular_expression import RegularExpression, Template
from gateway.pipeline.edit.run import Condition, Run, WouldBlockError
from gateway.pipeline.edit.times import TimeConverter

# Limit (Documents): CPU time within which the `replace` steps of one document must finish.
# Beyond: The document is dead-lettered.
REPLACE_CPU_S_MAX: Final = 10.0
# Limit (Documents): Characters or bytes that one path of a `build` or `copy` step reads from a document.
# Beyond: The document is dead-lettered.
PENDING_SIZE_MAX: Final = 256 << 20


class WriteRules(NamedTuple):
    """How the scopes of a `copy` or `build` step share one of its paths."""

    name: str  # identifies the path within its step
    is_appended: bool  # each scope writes to an item that it appends
    is_chained: bool  # it reads what an earlier path writes, so it cannot read ahead of its batch
    is_empty: Condition | None  # the step only fills an empty target, so the first value is kept


def set_text(path: EditPath, text: str, run: Run) -> None:
    """Write a literal text."""
    for scope in run.scopes():
        run.draft.set(path, text, scope)


def build(path: EditPath, template: TextTemplate, rules: WriteRules, run: Run) -> None:
    """Fill in a template for every scope, and then write the results."""

    def writes(scope: Scope) -> Iterator[PendingWrite]:
        text = "".join(part if isinstance(part, str) else _read(part, scope, run) for part in template)
        # Without a target, `set` decides whether that is an error.
        for key, target, within in list(run.resolve(path, scope)) or [(object(), path, scope)]:
            yield PendingWrite(key, text, len(text), partial(run.draft.set, target, text, within))

    _write_once(writes, rules, run)


def _read(placeholder: Placeholder, scope: Scope, run: Run) -> str:
    if placeholder.path is None:
        return run.envelope.get(placeholder.name, "")
    if run.is_segmented:
        return run.segments.whole_text(placeholder.path, scope)
    text = "".join(run.draft.texts(placeholder.path, scope))
    if "\N{REPLACEMENT CHARACTER}" in text:
        raise ValueError(f"found invalid bytes in {placeholder.name}, expected the declared character set")
    return text


def copy(target: EditPath, source: EditPath, rules: WriteRules, run: Run) -> None:
    """Read a field in every scope, and then write the copies."""
    _write_once(partial(run.draft.copies, target, source), rules, run)


def _write_once(writes: Callable[[Scope], Iterable[PendingWrite]], rules: WriteRules, run: Run) -> None:
    """Write each target of the batch once."""
    if rules.is_chained or rules.name not in run.pending:
        run.pending[rules.name] = _read_all(writes, rules, run)
    for scope in run.scopes():
        for item in run.pending[rules.name].pop(run.occurrence, ()):
            if rules.is_empty is None or rules.is_empty.holds(run.draft, scope):
                item.write()


def _read_all(
    writes: Callable[[Scope], Iterable[PendingWrite]], rules: WriteRules, run: Run
) -> dict[int, list[PendingWrite]]:
    """Return the writes by the number of their scope. Fail if a target would get different values."""
    values, size = run.written.setdefault(rules.name, {}), 0
    pending: dict[int, list[PendingWrite]] = {}
    for scope in run.scopes(of_step=not rules.is_chained):
        for item in writes(scope):
            size += item.size
            if size > PENDING_SIZE_MAX:
                raise ValueError(
                    f"found more than {PENDING_SIZE_MAX} characters to write, which is the limit"
                )
            if rules.is_appended or rules.is_empty is not None or item.target not in values:
                values[item.target] = item.value
                pending.setdefault(run.occurrence, []).append(item)
            elif values[item.target] != item.value:
                raise ValueError(
                    "found different values for one target, expected one: select an item with `when` or an "
                    "index, or write to a field of the item of `each`"
                )
    return pending


def remove(path: EditPath, run: Run) -> None:
    """Remove everything at a path."""
    for target, scope in run.distinct(path):
        run.draft.remove(target, scope)


def recode(character_set: str, run: Run) -> None:
    """Convert the document to a character set."""
    run.draft.recode(character_set)


def look_up(path: EditPath, table: Mapping[str, str], lookup: Lookup, run: Run) -> None:
    """Translate values with a table."""
    _transform(path, partial(_look_up, table, lookup), run)


def replace(path: EditPath, pattern: RegularExpression, template: Template, run: Run) -> None:
    """Replace the matches of a pattern."""
    _transform(path, partial(_replace, pattern, template, run), run)


def replace_all(path: EditPath, pattern: RegularExpression, template: Template, run: Run) -> None:
    """Replace the matches of a pattern in all fields."""
    if not run.may_block:
        raise WouldBlockError
    run.segments.transform_all(path, partial(_replace, pattern, template, run), run.scopes())


def convert_time(path: EditPath, converter: TimeConverter, run: Run) -> None:
    """Convert dates and times."""
    _transform(_without_type(path, run), converter.convert, run)


def set_received(path: EditPath, converter: TimeConverter, run: Run) -> None:
    """Write the time at which the document arrived, which is the same in every attempt."""
    if not run.received_ns:
        raise ValueError("found a document that was stored without its time of arrival, expected that time")
    set_text(_without_type(path, run), converter.format_ns(run.received_ns), run)


def insert(segment: Any, anchors: Sequence[EditPath], run: Run, *, is_before: bool) -> None:
    """Add a segment for each scope."""
    run.segments.insert(segment, anchors, run.scopes(), is_before=is_before, envelope=run.envelope)


def join(path: EditPath, separator: str, ignored: Sequence[EditPath], run: Run) -> None:
    """Join the lines of a text."""
    run.segments.join(path, separator, ignored, run.scopes())


def renumber(path: EditPath, run: Run) -> None:
    """Number segments from 1."""
    run.segments.renumber(path)


def split(run: Run) -> None:
    """Divide the document. The remaining steps apply to each part."""
    run.split += run.segments.split()


def extract(path: EditPath, run: Run) -> None:
    """Collect the files that are sent instead of the document."""
    run.files += run.segments.extract(run.distinct(path))


def _without_type(path: EditPath, run: Run) -> EditPath:
    return run.segments.without_type(path) if run.is_segmented else path


def _transform(path: EditPath, function: Callable[[str], str], run: Run) -> None:
    for target, scope in run.distinct(path):
        run.draft.transform(target, function, scope)


def _look_up(table: Mapping[str, str], lookup: Lookup, text: str) -> str:
    value = table.get(text)
    if value is not None:
        return value
    if lookup.missing == "keep":
        return text
    raise ValueError(f"the value is not in {lookup.table}: add a row for it, or use `missing: keep`")


def _replace(pattern: RegularExpression, template: Template, run: Run, text: str) -> str:
    if not run.may_block and not pattern.is_quick(text):
        raise WouldBlockError
    run.deadline_s = run.deadline_s or time.thread_time() + REPLACE_CPU_S_MAX
    try:
        return pattern.replace(text, template, is_overdue=lambda: time.thread_time() > run.deadline_s)
    except TimeoutError:
        raise ValueError(
            f"the regular expressions need more than {REPLACE_CPU_S_MAX:g} s for this document: use a more "
            "specific pattern or field"
        ) from None
