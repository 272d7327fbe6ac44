"""The health model's judgement of a tag and of the site, which every view displays."""

from __future__ import annotations

import enum
from typing import Final, Literal

import msgspec

from gateway.core.formatting import count

HEADLINE_CAUSES: Final = 3


class TagState(enum.StrEnum):
    """The judgement of a tag. All states but `GOOD` and `FAULT` are neutral, and name their reason."""

    GOOD = "good"
    FAULT = "fault"
    DISABLED = "disabled"
    BLOCKED = "blocked"  # by an operator of this gateway
    SUBSTITUTED = "substituted"  # by an operator of this gateway
    NOT_IMPLEMENTED = "not_implemented"
    NOT_MEASURED_NOW = "not_measured_now"
    WRITE_ONLY = "write_only"
    NOT_READ_YET = "not_read_yet"  # and not overdue

    @property
    def is_neutral(self) -> bool:
        """Whether the tag is not good, but needs no attention."""
        return self is not TagState.GOOD and self is not TagState.FAULT


INTENDED_STATES: Final = frozenset({TagState.DISABLED, TagState.BLOCKED, TagState.SUBSTITUTED})
"""The neutral states that a user has chosen."""


class AttentionCause(msgspec.Struct, frozen=True, kw_only=True):
    """One thing that has failed, or is starting."""

    kind: str  # `device`, `tag`, or the kind of a component
    name: str
    text: str  # names the subject: "pump-07 does not respond"


class Attention(msgspec.Struct, frozen=True, kw_only=True):
    """Whether the site needs attention, and why."""

    verdict: Literal["ok", "starting", "fault"] = "ok"
    causes: tuple[AttentionCause, ...] = ()  # of the verdict, the most serious first
    total_tags: int = 0  # without the internal points of bridges and servers
    faulty_tags: int = 0
    neutral_tags: dict[str, int] = {}  # the number of tags for each reason

    @property
    def leading_causes(self) -> tuple[AttentionCause, ...]:
        """The causes that a headline names."""
        return self.causes[:HEADLINE_CAUSES]

    @property
    def headline(self) -> str:
        """The leading causes and the number of the others, in one line."""
        others = len(self.causes) - HEADLINE_CAUSES
        text = "; ".join(cause.text for cause in self.leading_causes)
        return f"{text}; and {count(others)} more" if others > 0 else text

    @property
    def neutral_summary(self) -> str:
        """The neutral counts in one line: "14 disabled, 2 not read yet"."""
        return ", ".join(f"{count(tags)} {describe_reason(key)}" for key, tags in self.neutral_tags.items())


def describe_state(kind: str, state: str, *, has_worked: bool) -> str:
    """Return the word for a component's state in a sentence. A connection that has worked is not new."""
    is_reconnecting = has_worked and state == "starting" and kind in {"link", "uplink"}
    return "reconnecting" if is_reconnecting else state


def describe_reason(reason: str) -> str:
    """Format the value of a neutral `TagState` for users."""
    return reason.replace("_", " ")
