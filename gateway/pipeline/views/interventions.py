"""Operators' interventions on tags: requests, and how those in force are shown."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Literal, Protocol, TypeAlias

import msgspec

EVERY_TAG: Final = "*/*"
OverrideAction: TypeAlias = Literal["substitute", "block", "inhibit", "release"]


class InterventionView(msgspec.Struct, frozen=True, kw_only=True):
    """One thing that somebody did to one tag."""

    tag: str
    kind: str  # substituted, out-of-service, inhibited
    value: bool | int | float | str | None = None
    by: str
    why: str = ""
    since: str
    until: str | None = None  # when it ends by itself
    is_known: bool = True  # whether the configuration has the tag now

    def said(self) -> str:
        """One line for people."""
        value = "" if self.value is None else f" as {self.value}"
        until = "" if self.until is None else f" until {self.until}"
        why = f": {self.why}" if self.why else ""
        gone = "" if self.is_known else " (the configuration has no such tag now)"
        return f"{self.tag} {self.kind}{value} by {self.by} since {self.since}{until}{why}{gone}"


class InterventionList(msgspec.Struct, frozen=True, kw_only=True):
    """The answer: all that hold, or those of one tag."""

    interventions: tuple[InterventionView, ...]


class OverrideRequest(msgspec.Struct, frozen=True, kw_only=True):
    """What somebody wants done to a tag."""

    action: OverrideAction
    tag: str
    by: str
    value: str | None = None
    why: str = ""
    for_ns: int | None = None


class OperatorSource(Protocol):
    """Who carries it out."""

    def held(self) -> InterventionList:
        """All that hold."""
        ...

    def execute(
        self,
        request: OverrideRequest,
        *,
        done: Callable[[InterventionList], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """Calls back once it is on disk and holds; or says why not."""
        ...
