"""Applies compiled steps. Each step selects its scopes first, and then writes one path after another."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple, TypeAlias, cast

from gateway.config.plugin_files.names import PluginFunction
from gateway.core.documents.document import BinaryKind
from gateway.core.documents.document_editing import (
    Content,
    Draft,
    EditableKind,
    EditPath,
    EmbeddedFile,
    PendingWrite,
    Scope,
    SegmentedDraft,
    SegmentedKind,
)
from gateway.core.documents.document_envelope import NO_ENVELOPE
from gateway.core.documents.document_paths import DocumentFilter
from gateway.core.errors import LinkError, StorageError
from gateway.core.matching.pattern import Where
from gateway.core.poison import isolated
from gateway.pipeline.edit.function_steps import CallStep, DroppedError, apply_function

_UNDECIDED: Final = (
    "found several values of which only some match, expected all or none, because the step changes every "
    "target: use `each` to decide for each target, or an index in the condition"
)


class WouldBlockError(Exception):
    """The edit may take too long for the event loop. Apply it again in a thread."""


class EditOutput(NamedTuple):
    """One of the documents that an edit produces."""

    content: Content
    key: str = ""  # after `split`: identifies the part, whatever the later steps do with it
    suffix: str = ""  # of an extracted file


class Run:
    """The state of one application of an edit."""

    draft: Draft

    def __init__(
        self,
        envelope: Mapping[str, str],
        received_ns: int,
        *,
        is_segmented: bool,
        may_block: bool,
        call: CallStep | None,
    ) -> None:
        self.call: Final = call
        self.dropped: DroppedError | None = None  # the last one, if a function has dropped a part
        self.envelope: Final = envelope
        self.received_ns: Final = received_ns
        self.is_segmented: Final = is_segmented
        self.may_block: Final = may_block
        self.deadline_s = 0.0  # set by the first replacement
        self.selected: Sequence[tuple[int, Scope]] = ()  # the scopes of the current step, with their numbers
        self.batch: Sequence[tuple[int, Scope]] = ()  # those that are being written; see `Step.appends`
        self.occurrence = 0  # the number of the current scope, for errors
        self.written: dict[str, dict[Hashable, object]] = {}  # in the current step, by path and target
        self.pending: dict[str, dict[int, list[PendingWrite]]] = {}  # likewise, by path and scope number
        self.split: list[Content] = []
        self.files: list[EmbeddedFile] = []

    @property
    def segments(self) -> SegmentedDraft:
        """The draft, for steps that are compiled only for a `SegmentedKind`."""
        return cast("SegmentedDraft", self.draft)

    def scopes(self, *, of_step: bool = False) -> Iterator[Scope]:
        """Yield the scopes of the batch, or all that the step has selected."""
        for number, scope in self.selected if of_step else self.batch:
            self.occurrence = number
            yield scope
        self.occurrence = 0

    def distinct(self, path: EditPath) -> Iterator[tuple[EditPath, Scope]]:
        """Find all occurrences of a path, and then yield each once, even if several scopes share it."""
        found: dict[Hashable, tuple[int, EditPath, Scope]] = {}
        for scope in self.scopes():
            for key, resolved, within in self.resolve(path, scope):
                found.setdefault(key, (self.occurrence, resolved, within))
        for number, resolved, within in found.values():
            self.occurrence = number
            yield resolved, within
        self.occurrence = 0

    def resolve(self, path: EditPath, scope: Scope) -> Iterable[tuple[Hashable, EditPath, Scope]]:
        """Return the result of `Draft.resolve`, also for the whole document."""
        return ((None, path, None),) if scope is None else self.draft.resolve(path, scope)


Action: TypeAlias = Callable[[Run], None]


class Condition(NamedTuple):
    """One entry of `when`."""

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


class Step(NamedTuple):
    """A compiled step."""

    each_name: str
    each: EditPath
    envelope: DocumentFilter | None  # the conditions on the envelope
    conditions: Sequence[Condition]
    actions: Sequence[tuple[str, Action]]  # with a title for errors, such as `set MSH-5`
    appends: bool = False  # each scope completes its new item before the next one appends another
    function: PluginFunction | None = None  # instead of `actions`


class Edit:
    """The compiled steps of a route for one document type. Any thread may use it."""

    def __init__(self, kind: EditableKind, steps: Sequence[Step], *, has_parts: bool, extracts: bool) -> None:
        """Use `compile_edit` to create an edit."""
        extended: object = kind
        self.has_parts: Final = has_parts  # if so, only `parts` can apply it
        self._extracts: Final = extracts
        self._kind: Final = kind
        self._steps: Final = steps
        self._is_binary: Final = isinstance(extended, BinaryKind)
        self._is_segmented: Final = isinstance(extended, SegmentedKind)

    def apply(
        self,
        content: Content,
        *,
        envelope: Mapping[str, str] = NO_ENVELOPE,
        received_ns: int = 0,
        may_block: bool = True,
        call: CallStep | None = None,
    ) -> Content:
        """Return the edited document, for an edit without `split` and `extract`. See `parts`."""
        if self.has_parts:
            raise ValueError("edit: it has changed to produce several documents: use `retry`")
        parts = self.parts(
            content, envelope=envelope, received_ns=received_ns, may_block=may_block, call=call
        )
        return parts[0].content

    def parts(
        self,
        content: Content,
        *,
        envelope: Mapping[str, str] = NO_ENVELOPE,
        received_ns: int = 0,
        may_block: bool = True,
        call: CallStep | None = None,
    ) -> list[EditOutput]:
        """Return the documents to send, at least one. Raises `StorageError` if `content` does.

        `envelope` has the values for conditions on `ENVELOPE_PATHS`. Raises `ValueError` with the step, the
        field and the reason if the edit cannot be applied. Without `may_block`, raises `WouldBlockError`
        instead of searching a long text or parsing a binary document, which may be compressed.

        `call` runs the functions of `python` steps, and they raise as `apply_function` does. A part that one
        of them drops is left out, unless it is the last.
        """
        if self._is_binary and not may_block:
            raise WouldBlockError
        with isolated(ValueError, StorageError, OSError, LinkError, WouldBlockError):
            run = Run(envelope, received_ns, is_segmented=self._is_segmented, may_block=may_block, call=call)
            parts = self._apply(EditOutput(content), 0, run)
        if not parts and run.dropped is not None:
            raise run.dropped
        if not parts:
            raise ValueError(
                f"edit step {len(self._steps)} (extract): found no file, expected at least one: limit the "
                "route to documents with files by `where`"
            )
        return parts

    def _apply(self, part: EditOutput, start: int, run: Run) -> list[EditOutput]:
        """Apply the steps from the index `start`."""
        try:
            run.draft, run.split, run.files = self._kind.draft(part.content), [], []
        except ValueError as error:
            raise ValueError(f"edit: {error}") from None
        for number, step in enumerate(self._steps[start:], start + 1):
            if step.envelope is None or step.envelope.matches(run.envelope):
                _apply_step(step, number, run)
                if step.function is not None and run.selected:
                    return self._call(step.function, part, number, run)
            if parts := [EditOutput(content, digest_of(content)) for content in run.split]:
                return [result for split in parts for result in self._apply(split, number, run)]
        if self._extracts:
            return [EditOutput(Content.of(file.data), suffix=file.suffix) for file in run.files]
        return [EditOutput(_finish(run), part.key)]

    def _call(self, function: PluginFunction, part: EditOutput, number: int, run: Run) -> list[EditOutput]:
        """Apply the step with this number, whose conditions hold, and the later ones."""
        if not run.may_block:
            raise WouldBlockError
        if run.call is None:
            raise ValueError(f"edit step {number} ({function}): only a route can call a function")
        try:
            content = apply_function(function, _finish(run), run.call, number=number)
        except DroppedError as dropped:
            run.dropped = dropped
            return []
        return self._apply(part._replace(content=content), number, run)


def _finish(run: Run) -> Content:
    try:
        return run.draft.finish()
    except ValueError as error:
        raise ValueError(f"edit: {error}") from None


def digest_of(content: Content) -> str:
    """Return the SHA-256 digest of a document. Reads all of it, one chunk at a time."""
    digest = hashlib.sha256()
    for chunk in content.chunks():
        digest.update(chunk)
    return digest.hexdigest()


def _apply_step(step: Step, number: int, run: Run) -> None:
    draft, title, selected = run.draft, f"each {step.each_name}", []
    run.occurrence, run.written, run.pending = 0, {}, {}
    try:
        for scope in draft.scopes(step.each) if step.each_name else (None,):
            run.occurrence += 1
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
                selected.append((run.occurrence, scope))
        for batch in [[item] for item in selected] if step.appends or not selected else [selected]:
            run.selected, run.batch = selected, batch
            for title, action in step.actions:  # noqa: B007 - the error message uses the title
                action(run)
    except ValueError as error:
        within = f" in {step.each_name} number {run.occurrence}" if step.each_name and run.occurrence else ""
        raise ValueError(f"edit step {number} ({title}{within}): {error}") from None
