"""Compiles the steps of an edit for one document type. `run.py` applies them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Final

from gateway.config.document_edits import SEGMENT_ACTIONS, EditStep, LookupTables, Replacement
from gateway.core.documents.document import BinaryKind
from gateway.core.documents.document_editing import (
    ConditionCheckingKind,
    CopyCheckingKind,
    EditableKind,
    EditPath,
    PathUse,
    Placeholder,
    RepeatingKind,
    SegmentedKind,
    TypedKind,
)
from gateway.core.documents.document_envelope import ENVELOPE_PATHS
from gateway.core.documents.document_paths import DocumentFilter
from gateway.core.errors import FoundExpectedError, PathPart, Problem, split_found_expected
from gateway.core.matching.pattern import Where
from gateway.core.matching.regular_expression import RegularExpression
from gateway.pipeline.edit import actions
from gateway.pipeline.edit.consistency import misleading_steps, overlaps
from gateway.pipeline.edit.run import Action, Condition, Edit, Step
from gateway.pipeline.edit.templates import check_single, compile_template
from gateway.pipeline.edit.times import RECEIVED, TimeConverter

_ALL_FIELDS: Final = "*"
_ISO_TIMES: Final = ("iso", 9)  # unless a kind has `time_format`: the format, and its digits after the second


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


def compile_edit(steps: Sequence[EditStep], kind: EditableKind, tables: LookupTables) -> Edit:
    """Compile steps for a document type. `tables` must have the table of every `lookup`.

    Raises `InvalidEditError` with all problems.
    """
    compilers = [_StepCompiler(index, step, kind, tables) for index, step in enumerate(steps)]
    compiled = [compiler.compile() for compiler in compilers]
    problems = [problem for compiler in compilers for problem in compiler.problems]
    problems += [
        Problem((index, "extract"), "steps after extract", "extract as the last step: a file has no fields")
        for index, step in enumerate(steps[:-1])
        if step.extract
    ]
    if problems := problems or list(misleading_steps(steps)):
        raise InvalidEditError(problems)
    return Edit(
        kind,
        compiled,
        has_parts=any(step.has_parts for step in steps),
        extracts=any(step.extract for step in steps),
    )


class _StepCompiler:
    """Compiles one step and collects its problems."""

    def __init__(self, index: int, step: EditStep, kind: EditableKind, tables: LookupTables) -> None:
        self._index: Final = index
        self._step: Final = step
        self._kind: Final = kind
        self._tables: Final = tables
        self._conditions: Final[dict[str, Condition]] = {}
        self._targets: Final[list[EditPath]] = []
        self._replaced: Final[list[EditPath]] = []  # see `RepeatingKind.all_occurrences`
        self.problems: Final = [
            Problem((index, *problem.path), problem.found, problem.expected) for problem in step.problems()
        ]

    def compile(self) -> Step:
        step, each = self._step, None
        if step.each and not self.problems:
            with self._reporting("each"):
                each = self._path(step.each, "each")
        if self.problems:  # the other paths depend on `each`
            return Step("", None, None, (), ())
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
                self._conditions[name] = Condition(name, path, Where([(name, patterns)]))
        compiled = [*self._field_actions(), *self._value_actions()]
        if (key := step.actions[0]) in SEGMENT_ACTIONS:
            with self._reporting(key):
                compiled += self._segment_actions(key)
        document_kind: object = self._kind
        if step.python and isinstance(document_kind, BinaryKind):
            self.problems.append(Problem((self._index, "python"), "python", "it only for text documents"))
        appends = any("[+]" in name for name in step.targets)
        conditions = list(map(self._widened, self._conditions.values()))
        return Step(step.each, each, envelope, conditions, compiled, appends, step.function)

    def _widened(self, condition: Condition) -> Condition:
        kind: object = self._kind
        if not isinstance(kind, RepeatingKind):
            return condition
        path = kind.all_occurrences(
            condition.path, self._targets, replaced=self._replaced, has_each=bool(self._step.each)
        )
        return condition._replace(all_occurrences=path)

    def _field_actions(self) -> Iterator[tuple[str, Action]]:
        """Yield the actions that replace everything at a path."""
        step = self._step
        for name, text in (step.set_to or {}).items():
            with self._reporting("set", name):
                path = self._replaced_path(name, "write")
                self._kind.check_text(path, text)
                yield f"set {name}", partial(actions.set_text, path, text)
        for name, source in (step.copy_from or {}).items():
            with self._reporting("copy", name):
                yield f"copy {source} to {name}", self._copy(name, source)
        for name, text in (step.build or {}).items():
            with self._reporting("build", name):
                check_single(name)
                template = compile_template(text, partial(self._path, use="read"))
                path = self._replaced_path(name, "write")
                sources = [part.name for part in template if isinstance(part, Placeholder)]
                yield f"build {name}", partial(actions.build, path, template, self._rules(name, sources))
        for index, name in enumerate(step.remove or ()):
            with self._reporting("remove", index):
                yield f"remove {name}", partial(actions.remove, self._replaced_path(name, "remove"))

    def _value_actions(self) -> Iterator[tuple[str, Action]]:
        """Yield the actions that convert existing values."""
        step = self._step
        for name, lookup in (step.lookup or {}).items():
            with self._reporting("lookup", name):
                path, table = self._path(name, "write"), self._tables[lookup.columns]
                yield f"lookup {name}", partial(actions.look_up, path, table, lookup)
        for name, replacement in (step.replace or {}).items():
            yield from self._replacement(name, replacement)
        for name, conversion in (step.time or {}).items():
            with self._reporting("time", name):
                default, digits = getattr(self._kind, "time_format", _ISO_TIMES)
                converter = TimeConverter(conversion, default_format=default, fraction_digits=digits)
                action = actions.set_received if conversion.from_format == RECEIVED else actions.convert_time
                yield f"time {name}", partial(action, self._path(name, "write"), converter)
        if step.charset is not None:
            with self._reporting("charset"):
                self._kind.check_character_set(step.charset)
                yield "charset", partial(actions.recode, step.charset)

    def _segment_actions(self, key: str) -> Iterator[tuple[str, Action]]:
        step, kind = self._step, self._segmented(key)
        path = partial(kind.segment_path, each=step.each)
        if new := step.insert:
            segment = kind.segment_template(compile_template(new.segment, partial(self._path, use="read")))
            anchors = [path(name, "insert") for name in new.before or new.after or ()]
            self._targets.extend(anchors)
            yield key, partial(actions.insert, segment, anchors, is_before=bool(new.before))
        if lines := step.join:
            field, *ignored = (path(name, "join") for name in (lines.field, *(lines.ignore or ())))
            separator = "\n" if lines.separator is None else lines.separator
            yield f"join {lines.field}", partial(actions.join, field, separator, ignored)
        for name in step.renumber or ():
            yield f"renumber {name}", partial(actions.renumber, path(name, "renumber"))
        if step.split:
            yield key, actions.split
        if step.extract:
            file = path(step.extract, "extract")
            self._targets.append(file)
            yield f"extract {step.extract}", partial(actions.extract, file)

    def _segmented(self, feature: str) -> SegmentedKind:
        kind: object = self._kind
        if not isinstance(kind, SegmentedKind):
            raise FoundExpectedError(feature, "it only for a document type that has segments")
        return kind

    def _rules(self, name: str, sources: Sequence[str]) -> actions.WriteRules:
        step, targets = self._step, list(self._step.targets)
        lists = [target.partition("[+]")[0] for target in targets if "[+]" in target]
        # With several targets, their first values could come from different items.
        fills = targets == [name] and "*" not in name and list(step.when.get(name, ())) == ["!*"]
        return actions.WriteRules(
            name,
            is_appended=any(name.startswith((f"{head}[+]", f"{head}[-1]")) for head in lists),
            is_chained=any(_follows(source, targets[: targets.index(name)], step) for source in sources),
            is_empty=self._conditions.get(name) if fills else None,
        )

    def _copy(self, name: str, source: str) -> Action:
        is_choice = source.startswith(f"{name}[")  # it deliberately keeps one item of the target
        path = self._path(name, "write") if is_choice else self._replaced_path(name, "write")
        if source in ENVELOPE_PATHS:
            return partial(actions.build, path, [Placeholder(source, None)], self._rules(name, ()))
        return partial(actions.copy, path, self._copy_source(path, source), self._rules(name, [source]))

    def _copy_source(self, target: EditPath, name: str) -> EditPath:
        source = self._path(name, "read")
        kind: object = self._kind
        if isinstance(kind, CopyCheckingKind):
            kind.check_copy(target, source)
        return source

    def _replacement(self, name: str, replacement: Replacement) -> Iterator[tuple[str, Action]]:
        with self._reporting("replace", name):
            if name == _ALL_FIELDS:
                path = self._segmented("the path *").segment_path(name, "all fields", each=self._step.each)
            else:
                path = self._path(name, "write")
            action = actions.replace_all if name == _ALL_FIELDS else actions.replace
            with self._reporting("replace", name, "pattern"):
                pattern = RegularExpression(replacement.pattern)
                with self._reporting("replace", name, "with"):
                    _check_backslashes(replacement.text, pattern)
                    yield (
                        f"replace {name}",
                        partial(action, path, pattern, pattern.template(replacement.text)),
                    )

    def _replaced_path(self, name: str, use: PathUse) -> EditPath:
        self._replaced.append(self._path(name, use))
        return self._replaced[-1]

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


def _follows(source: str, earlier: Sequence[str], step: EditStep) -> bool:
    """Return whether a source may depend on earlier targets. Appending changes the meaning of `[-1]`."""
    names = [name.partition("[+]")[0] for name in earlier] if "[-" in source else earlier
    return overlaps(source, names, step)


def _check_backslashes(replacement: str, pattern: RegularExpression) -> None:
    """Reject the group references of sed and Python, which would be inserted literally."""
    for number in range(1, pattern.groups + 1):
        if f"\\{number}" in replacement:
            raise FoundExpectedError(f"\\{number}", f"${number} to insert the group")
