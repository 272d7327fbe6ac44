"""Check client histories for linearizability, key by key.

This is Wing and Gong's search with Lowe's memoisation ("Testing for Linearizability", 2016): each
configuration (remaining calls and current value) is explored only once.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass, field

BUDGET = 200_000  # maximum configurations explored per key


class Verdict(enum.Enum):
    """Result of a check. `UNKNOWN` means that the budget ran out, and does not count as a pass."""

    OK = "ok"
    VIOLATION = "violation"
    UNKNOWN = "unknown"


@dataclass
class Call:
    """One operation on one key: `None` for `expected` is an unconditional write; a read has no `written`."""

    client: int
    key: bytes
    began: int
    ended: int | None = None  # None if the outcome is unknown
    written: bytes | None = None
    expected: bytes | None = None  # value required by a conditional write
    is_conditional: bool = False
    seen: bytes | None = None  # result of a read
    is_done: bool = True  # whether the response reported that the condition held
    is_read: bool = False

    def apply(self, value: bytes | None) -> tuple[bool, bytes | None]:
        """Return whether the response is consistent with `value`, and the value after the call."""
        if self.is_read:
            return self.seen == value, value
        if not self.is_conditional:
            return True, self.written
        holds = value == self.expected
        if self.ended is not None and holds != self.is_done:
            return False, value
        return True, self.written if holds else value


@dataclass
class History:
    """The operations of all clients, as they observed them."""

    calls: list[Call] = field(default_factory=list)

    def check(self, budget: int = BUDGET) -> dict[bytes, Verdict]:
        """Return a verdict for each key."""
        by_key: dict[bytes, list[Call]] = {}
        for call in self.calls:
            if not (call.is_read and call.ended is None):  # a read without a response constrains nothing
                by_key.setdefault(call.key, []).append(call)
        return {key: check_key(calls, budget) for key, calls in by_key.items()}


def check_key(calls: list[Call], budget: int = BUDGET) -> Verdict:
    """Search for a valid order. Unfinished calls may take effect at any later time, or never."""
    calls = sorted(calls, key=lambda call: call.began)
    must = sum(1 << index for index, call in enumerate(calls) if call.ended is not None)
    start = ((1 << len(calls)) - 1, None)
    seen: set[tuple[int, bytes | None]] = {start}
    stack: list[tuple[int, bytes | None]] = [start]
    while stack:
        left, value = stack.pop()
        if not left & must:
            return Verdict.OK
        if len(seen) > budget:
            return Verdict.UNKNOWN
        first_end = min(
            call.ended for index, call in enumerate(calls) if left >> index & 1 and call.ended is not None
        )
        for index, call in enumerate(calls):
            if call.began > first_end:
                break  # another call ended before this one began
            if left >> index & 1:
                fits, after = call.apply(value)
                following = (left & ~(1 << index), after)
                if fits and following not in seen:
                    seen.add(following)
                    stack.append(following)
    return Verdict.VIOLATION
