"""Optional hints with which a model improves its form in the console.

```python
class MeterLink(Link):
    form_hints: ClassVar[FormHints] = FormHints(title="Meter bus", common=("host",))
```

Hints name keys as they are written in YAML. A model inherits the hints of its base classes.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec


class FormHints(msgspec.Struct, frozen=True, kw_only=True):
    """Hints for the form of one model."""

    title: str = ""  # the name of the protocol or kind, in a list of choices
    common: tuple[str, ...] = ()  # shown first, in this order; other optional keys are under "Advanced"
    labels: Mapping[str, str] = {}  # default: the key, with spaces
    examples: Mapping[str, str] = {}  # shown in an empty field that has no default
    initial: Mapping[str, object] = {}  # filled in, and written, for a new entry
    # Keys that hold the name of another entry, with the `kind` of each `Collection` that it may be in.
    # "device map" and "document map" stand for the installed maps.
    refers: Mapping[str, tuple[str, ...]] = {}
    # Keys that apply only while another key has one of some values: {"port": ("transport", "serial")}.
    shown_if: Mapping[str, tuple[str, ...]] = {}
    actions: tuple[str, ...] = ()  # keys of which exactly one is written; a menu selects it
    literal: tuple[str, ...] = ()  # keys whose texts keep their spaces, and may be empty
    ordered: tuple[str, ...] = ()  # lists of steps, which are numbered and can be moved


def hints_of(model: type) -> FormHints:
    """Return the hints of a model, combined with those of its base classes."""
    combined = FormHints()
    for base in reversed(model.__mro__):
        hints = vars(base).get("form_hints")
        if isinstance(hints, FormHints):
            combined = FormHints(
                title=hints.title or combined.title,
                common=tuple(dict.fromkeys((*hints.common, *combined.common))),
                labels={**combined.labels, **hints.labels},
                examples={**combined.examples, **hints.examples},
                initial={**combined.initial, **hints.initial},
                refers={**combined.refers, **hints.refers},
                shown_if={**combined.shown_if, **hints.shown_if},
                actions=hints.actions or combined.actions,
                literal=(*combined.literal, *hints.literal),
                ordered=(*combined.ordered, *hints.ordered),
            )
    return combined
