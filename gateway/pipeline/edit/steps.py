"""Compiles the steps of an edit for one document type, and applies them."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Final, NamedTuple, TypeAlias

from gateway.config.document_edits import EditStep, Lookup, LookupTables, Replacement
from gateway.core.document import BinaryKind
from gateway.core.document_editing import (
    ConditionCheckingKind,
    Content,
    CopyCheckingKind,
    Draft,
    EditableKind,
    EditPath,
    PathUse,
    RepeatingKind,
    Scope,
    TypedKind,
)
from gateway.core.document_envelope import ENVELOPE_PATHS, NO_ENVELOPE
from gateway.core.document_paths import DocumentFilter
from gateway.core.errors import PathPart, Problem, StorageError, split_found_expected
from gateway.core.pattern import Where
from gateway.core.poison import isolated
from gateway.core.regular_expression import RegularExpression, Template
from gateway.pipeline.edit.consistency import misleading_steps

# Limit (Documents): CPU time within which the `replace` steps of one document must finish.
# Beyond: The document is dead-lettered.
REPLACE_CPU_S_MAX: Final = 10.0
_UNDECIDED: Final = (
    "found several values of which only some match, expected all or none, because the step changes every "
    "target: use `each` to decide for each target, or an index in the condition"
)


class InvalidEditError(ValueError):
    """The steps are invalid for a document type. The paths of `problems` start with the index of a step."""

    def __init__(self, problems: Sequence[Problem]) -> None:
        super().__init__(
            "\n".join(
                f"edit step {int(problem.path[0]) + 1}: found {problem.found}, expected {problem.expected}"
                for problem in problems
            )
        )
        self.problems: Final = tuple(problems)


class WouldBlockError(Exception):
    """The edit may take too long for the event loop. Apply it again in a thread."""


class _Run:
    """The state of one application of an edit."""

    __slots__ = ("deadline_s", "draft", "envelope", "may_block")

    def __init__(self, draft: Draft, envelope: Mapping[str, str], *, may_block: bool) -> None:
        self.envelope: Final = envelope
        self.draft: Final = draft
        self.may_block: Final = may_block
        self.deadline_s = 0.0  # set by the first replacement


_Action: TypeAlias = Callable[[_Run, Scope], None]


class _Condition(NamedTuple):
    name: str  # the path as it is written
    path: EditPath
    where: Where
    all_occurrences: EditPath = None  # see `RepeatingKind`

    def holds(self, draft: Draft, scope: Scope) -> bool | None:
        """Return None if the condition holds for only some of the occurrences that the step changes."""
        if (
            self.all_occurrences is not None
            and len(set(self._results(draft, self.all_occurrences, scope))) > 1
        ):
            return None
        return any(self._results(draft, self.path, scope))

    def _results(self, draft: Draft, path: EditPath, scope: Scope) -> Iterator[bool]:
        texts = draft.texts(path, scope) or ("",)
        return (self.where.matches({self.name: text} if text else {}) for text in texts)


class _Step(NamedTuple):
    each_name: str
    each: EditPath
    envelope: DocumentFilter | None  # the conditions on the envelope
    conditions: Sequence[_Condition]
    actions: Sequence[tuple[str, _Action]]  # with a title for errors, such as `set MSH-5`


class Edit:
    """The compiled steps of a route for one document type. Any thread may use it."""

    def __init__(self, kind: EditableKind, steps: Sequence[_Step]) -> None:
        """Use `compile_edit` to create an edit."""
        self._kind: Final = kind
        self._steps: Final = steps
        self._is_binary: Final = _is_binary(kind)

    def apply(
        self, content: Content, *, envelope: Mapping[str, str] = NO_ENVELOPE, may_block: bool = True
    ) -> Content:
        """Return the edited document. Raises `StorageError` if `content` does.

        `envelope` has the values for conditions on `ENVELOPE_PATHS`. Raises `ValueError` with the step, the
        field and the reason if the edit cannot be applied. Without `may_block`, raises `WouldBlockError`
        instead of searching a long text or parsing a binary document, which may be compressed.
        """
        if self._is_binary and not may_block:
            raise WouldBlockError
        with isolated(ValueError, StorageError, OSError, WouldBlockError):
            try:
                run = _Run(self._kind.draft(content), envelope, may_block=may_block)
            except ValueError as error:
                raise ValueError(f"edit: {error}") from None
            for number, step in enumerate(self._steps, 1):
                if step.envelope is None or step.envelope.matches(envelope):
                    _apply_step(step, number, run)
            try:
                return run.draft.finish()
            except ValueError as error:
                raise ValueError(f"edit: {error}") from None


def _is_binary(kind: object) -> bool:
    return isinstance(kind, BinaryKind)


def _apply_step(step: _Step, number: int, run: _Run) -> None:
    draft, title, occurrence = run.draft, f"each {step.each_name}", 0
    try:
        for scope in draft.scopes(step.each) if step.each_name else (None,):
            occurrence += 1
            undecided = ""
            for condition in step.conditions:
                title = f"when {condition.name}"
                holds = condition.holds(draft, scope)
                if holds is None:
                    undecided = title
                elif not holds:
                    break
            else:
                if undecided:
                    title = undecided
                    raise ValueError(_UNDECIDED)
                for title, action in step.actions:  # noqa: B007 - the error message uses the title
                    action(run, scope)
    except ValueError as error:
        within = f" in {step.each_name} number {occurrence}" if step.each_name and occurrence else ""
        raise ValueError(f"edit step {number} ({title}{within}): {error}") from None


def compile_edit(steps: Sequence[EditStep], kind: EditableKind, tables: LookupTables) -> Edit:
    """Compile steps for a document type. `tables` must have the table of every `lookup`.

    Raises `InvalidEditError` with all problems.
    """
    compilers = [_StepCompiler(index, step, kind, tables) for index, step in enumerate(steps)]
    compiled = [compiler.compile() for compiler in compilers]
    problems = [problem for compiler in compilers for problem in compiler.problems]
    if problems := problems or list(misleading_steps(steps)):
        raise InvalidEditError(problems)
    return Edit(kind, compiled)


class _StepCompiler:
    """Compiles one step and collects its problems."""

    def __init__(self, index: int, step: EditStep, kind: EditableKind, tables: LookupTables) -> None:
        self._index: Final = index
        self._step: Final = step
        self._kind: Final = kind
        self._tables: Final = tables
        self._targets: Final[list[EditPath]] = []
        self.problems: Final = [
            Problem((index, *problem.path), problem.found, problem.expected) for problem in step.problems()
        ]

    def compile(self) -> _Step:
        step, each, conditions = self._step, None, []
        if step.each and not self.problems:
            with self._reporting("each"):
                each = self._path(step.each, "each")
        if self.problems:  # the other paths depend on `each`
            return _Step("", None, None, (), ())
        envelope = None
        if wanted := {name: patterns for name, patterns in step.when.items() if name in ENVELOPE_PATHS}:
            with self._reporting("when"):
                envelope = DocumentFilter(wanted)
        for name, patterns in step.when.items():
            if name in wanted:
                continue
            with self._reporting("when", name):
                path = self._path(name, "read")
                kind: object = self._kind
                if isinstance(kind, ConditionCheckingKind):
                    kind.check_condition(path, patterns)
                conditions.append(_Condition(name, path, Where([(name, patterns)])))
        actions = list(self._actions())
        return _Step(step.each, each, envelope, list(map(self._widened, conditions)), actions)

    def _widened(self, condition: _Condition) -> _Condition:
        kind: object = self._kind
        if not isinstance(kind, RepeatingKind):
            return condition
        path = kind.all_occurrences(condition.path, self._targets, has_each=bool(self._step.each))
        return condition._replace(all_occurrences=path)

    def _actions(self) -> Iterator[tuple[str, _Action]]:
        step = self._step
        for name, text in (step.set_to or {}).items():
            with self._reporting("set", name):
                path = self._path(name, "write")
                self._kind.check_text(path, text)
                yield f"set {name}", partial(_set, path, text)
        for name, source in (step.copy_from or {}).items():
            with self._reporting("copy", name):
                title, path = f"copy {source} to {name}", self._path(name, "write")
                if source in ENVELOPE_PATHS:
                    yield title, partial(_copy_envelope, path, source)
                else:
                    yield title, partial(_copy, path, self._copy_source(path, source))
        for index, name in enumerate(step.remove or ()):
            with self._reporting("remove", index):
                yield f"remove {name}", partial(_remove, self._path(name, "remove"))
        for name, lookup in (step.lookup or {}).items():
            with self._reporting("lookup", name):
                yield f"lookup {name}", self._lookup(self._path(name, "write"), lookup)
        for name, replacement in (step.replace or {}).items():
            yield from self._replacement(name, replacement)
        if step.charset is not None:
            with self._reporting("charset"):
                self._kind.check_character_set(step.charset)
                yield "charset", partial(_recode, step.charset)

    def _copy_source(self, target: EditPath, name: str) -> EditPath:
        source = self._path(name, "read")
        kind: object = self._kind
        if isinstance(kind, CopyCheckingKind):
            kind.check_copy(target, source)
        return source

    def _lookup(self, path: EditPath, lookup: Lookup) -> _Action:
        translate = partial(_look_up, self._tables[lookup.columns], lookup)
        return lambda run, scope: run.draft.transform(path, translate, scope)

    def _replacement(self, name: str, replacement: Replacement) -> Iterator[tuple[str, _Action]]:
        with self._reporting("replace", name):
            path = self._path(name, "write")
            with self._reporting("replace", name, "pattern"):
                pattern = RegularExpression(replacement.pattern)
                with self._reporting("replace", name, "with"):
                    _check_backslashes(replacement.text, pattern)
                    replace = partial(_replace, pattern, pattern.template(replacement.text))
                    yield (
                        f"replace {name}",
                        lambda run, scope: run.draft.transform(path, partial(replace, run), scope),
                    )

    def _path(self, name: str, use: PathUse) -> EditPath:
        path = self._kind.edit_path(name, use, each="" if use == "each" else self._step.each)
        kind: object = self._kind
        if isinstance(kind, TypedKind):
            path = kind.under_conditions(path, self._step.when)
        if use in {"write", "remove"}:
            self._targets.append(path)
        return path

    @contextmanager
    def _reporting(self, *path: PathPart) -> Iterator[None]:
        """Record a `ValueError` as a problem at this path of the step."""
        try:
            yield
        except ValueError as error:
            found, expected = split_found_expected(error)
            self.problems.append(Problem((self._index, *path), found, expected or "a valid step"))


def _check_backslashes(replacement: str, pattern: RegularExpression) -> None:
    """Reject the group references of sed and Python, which would be inserted literally."""
    for number in range(1, pattern.groups + 1):
        if f"\\{number}" in replacement:
            raise ValueError(f"found \\{number}, expected ${number} to insert the group")


def _set(path: EditPath, text: str, run: _Run, scope: Scope) -> None:
    run.draft.set(path, text, scope)


def _copy(target: EditPath, source: EditPath, run: _Run, scope: Scope) -> None:
    run.draft.copy(target, source, scope)


def _copy_envelope(target: EditPath, source: str, run: _Run, scope: Scope) -> None:
    run.draft.set(target, run.envelope.get(source, ""), scope)


def _remove(path: EditPath, run: _Run, scope: Scope) -> None:
    run.draft.remove(path, scope)


def _recode(character_set: str, run: _Run, _scope: Scope) -> None:
    run.draft.recode(character_set)


def _look_up(table: Mapping[str, str], lookup: Lookup, text: str) -> str:
    value = table.get(text)
    if value is not None:
        return value
    if lookup.missing == "keep":
        return text
    raise ValueError(f"the value is not in {lookup.table}: add a row for it, or use `missing: keep`")


def _replace(pattern: RegularExpression, template: Template, run: _Run, text: str) -> str:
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
