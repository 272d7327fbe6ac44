"""Finds steps whose paths are valid, but which would change other items than they appear to."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from gateway.config.document_edits import EditStep
from gateway.core.errors import Problem

_APPENDED: Final = re.compile(r"([\w$-]+)\[\+\]")
_LAST: Final = re.compile(r"([\w$-]+)\[-1\]")
_WILDCARD: Final = "[*]"


def misleading_steps(steps: Sequence[EditStep]) -> Iterator[Problem]:
    """Yield the problems. Their paths start with the index of a step."""
    appending: dict[str, int] = {}  # by the name of a list, the last step that appends to it
    for index, step in enumerate(steps):
        targets = _targets(step)
        for name in step.when:
            head, wildcard, _ = name.partition(_WILDCARD)
            if wildcard and any(target.startswith(head + wildcard) for target in targets):
                yield Problem(
                    (index, "when", name),
                    f"{head}[*] in a condition and a target, so that one match would change all of them",
                    f'`each: "{head}[*]"` with paths that start with a dot',
                )
        for target in targets:
            for name in _LAST.findall(target):
                if name in appending and not _implies(step, steps[appending[name]]):
                    yield Problem(
                        (index,),
                        f"{target}, which is an existing item if step {appending[name] + 1} appends none",
                        "the same `when` and `each` as in that step",
                    )
            appending.update(dict.fromkeys(_APPENDED.findall(target), index))


def _targets(step: EditStep) -> list[str]:
    actions = step.set_to, step.copy_from, step.remove, step.lookup, step.replace
    return [name for action in actions for name in action or ()]


def _implies(step: EditStep, earlier: EditStep) -> bool:
    """Return whether a step applies only where an earlier one does."""
    has_conditions = all(step.when.get(name) == patterns for name, patterns in earlier.when.items())
    return has_conditions and earlier.each in {"", step.each}
