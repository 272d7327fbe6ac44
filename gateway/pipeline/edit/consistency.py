"""Finds steps whose paths are valid, but which would change other items than they appear to."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from gateway.config.document_edits import EditStep
from gateway.core.errors import Problem

_APPENDED: Final = re.compile(r"\[\+\]")
_LAST: Final = re.compile(r"\[-1\]")
_INDEX: Final = re.compile(r"\[[^]]*\]")
_WILDCARD: Final = re.compile(r"\[\*\]")


def misleading_steps(steps: Sequence[EditStep]) -> Iterator[Problem]:
    """Yield the problems. Their paths start with the index of a step."""
    appending: dict[str, int] = {}  # by the key of a list, the last step that appends to it
    for index, step in enumerate(steps):
        for name in step.when:
            if head := _shared_list(name, step):
                yield Problem(
                    (index, "when", name),
                    f"{head} in a condition and a target, so that one match would change other items",
                    f'`each: "{head}[*]"` with paths that start with a dot',
                )
        for target in step.targets:
            for key in _lists(_LAST, target, step):
                first = appending.get(key, index)
                if first < index and (problem := _other_last_item(key, steps[first : index + 1], first + 1)):
                    yield Problem((index,), f"{target}, which {problem[0]}", problem[1])
            appending.update(dict.fromkeys(_lists(_APPENDED, target, step), index))


def may_write(step: EditStep, path: str) -> bool:
    """Return whether a step names this field as a target, or one above or below it, or has a function."""
    names = [*step.targets, *([step.insert.segment.partition("|")[0]] if step.insert else ())]
    return step.python is not None or overlaps(path, names, step)


def overlaps(path: str, names: Sequence[str], step: EditStep) -> bool:
    """Return whether a path of a step is one of `names`, or above or below one, whatever their indexes."""
    read = _key(path, step).replace("-", ".")
    targets = (_key(name, step).replace("-", ".") for name in names)
    return any(read.startswith(target) or target.startswith(read) for target in targets)


def _key(path: str, step: EditStep) -> str:
    """Return the path from the root, without indexes and with a final dot."""
    return _INDEX.sub("", step.each + path if path.startswith(".") else path).rstrip(".") + "."


def _lists(index: re.Pattern[str], path: str, step: EditStep) -> list[str]:
    """Return the keys of the lists that have this index in a path."""
    return [_key(path[: match.start()], step) for match in index.finditer(path)]


def _shared_list(condition: str, step: EditStep) -> str:
    """Return a list of which the condition tests any item, while a target is all items or the first."""
    targets = step.targets
    for match in _WILDCARD.finditer(condition):
        head = condition[: match.start()]
        if any(target.startswith(f"{head}[*]") for target in targets):
            return head
        is_scope = bool(step.each) and ("." in targets or _key(head, step) == _key(".", step))
        has_no_index = any(f"{target}.".startswith((f"{head}.", f"{head}-")) for target in targets)
        if has_no_index and not is_scope and match.end() < len(condition):
            return head
    return ""


def _other_last_item(key: str, steps: Sequence[EditStep], number: int) -> tuple[str, str] | None:
    """Return what was found and expected, if `[-1]` in the last step may not be what the first appended.

    `key` is the list, and `number` the number of the first step.
    """
    first, last = steps[0], steps[-1]
    has_conditions = all(last.when.get(name) == patterns for name, patterns in first.when.items())
    if not has_conditions or first.each not in {"", last.each}:
        return (
            f"is an existing item if step {number} appends none",
            "the same `when` and `each` as in that step",
        )
    if first.each and (key == _key(".", first) or not key.startswith(_key(".", first))):
        return (
            f"is only the last of the items that step {number} appends",
            "`each` for that list, with a `when` that selects the new items",
        )
    changed = [_key(target, step) for step in steps[:-1] for target in step.targets]
    for name in first.when:
        read = _key(name, first)
        if any(read.startswith(target) or target.startswith(read) for target in changed):
            return (
                f"may not be the item of step {number}, because {name} changes between their conditions",
                f"a `when` on other fields, or {name} changed last",
            )
    return None
