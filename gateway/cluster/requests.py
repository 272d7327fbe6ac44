"""Who waits for what: requests asked here, and those that other members handed to us."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias

import msgspec

from gateway.cluster.consensus.strategy import NOBODY, NodeId
from gateway.cluster.wire.commands import Outcome
from gateway.core.bounded import Bound, Level

# Limit (Cluster): Pending requests of one kind at a member.
# Beyond: The request is refused.
ASKED_MAX: Final = 10_000  # of each kind
HOSTED_NS: Final = 30_000_000_000  # how long a forwarded request is remembered

ASKED: Final = Bound(
    noun="cluster_asked",
    unit="requests",
    what="requests to the cluster's store that are not answered yet",
    beyond="further ones are refused",
    lost="refused",
    labels=("group",),
    holds=("Requests._asked", "Requests._hosted", "Requests._hosted_ids"),
)


class Refusal(msgspec.Struct, frozen=True):
    """It did not happen."""

    reason: str
    leader: NodeId = NOBODY


class Unknown(msgspec.Struct, frozen=True):
    """It may have happened, or happen still: ask again with the same session and serial."""

    reason: str


Answer: TypeAlias = Outcome | Refusal | Unknown
Answered: TypeAlias = Callable[[Answer], None]


class _Asked(msgspec.Struct):
    answered: Answered
    until_ns: int


class _Hosted(msgspec.Struct):
    """A request that another member forwarded: remembered after its answer too, so that it counts once."""

    sender: NodeId
    id: int  # there
    until_ns: int


class Requests:
    """Each gets a number, and exactly one answer."""

    def __init__(self, first_id: int, reply: Callable[[NodeId, int, Outcome | Refusal], None]) -> None:
        """`first_id`: no two runs may share numbers. `reply(to, id, answer)`: to who forwarded."""
        self._next_id = first_id
        self._reply: Final = reply
        self._asked: dict[int, _Asked] = {}
        self._hosted: dict[int, _Hosted] = {}
        self._hosted_ids: dict[tuple[NodeId, int], int] = {}
        self._refused = 0

    @property
    def are_waiting(self) -> bool:
        """Whether somebody here is owed an answer."""
        return bool(self._asked)

    def take(self, answered: Answered, until_ns: int) -> int:
        """The number of a new one; 0 where there are too many, which is answered."""
        if len(self._asked) >= ASKED_MAX:
            self._refused += 1
            answered(Refusal(f"{ASKED_MAX} requests wait already"))
            return 0
        number = self._next_id
        self._next_id += 1
        self._asked[number] = _Asked(answered, until_ns)
        return number

    def host(self, sender: NodeId, number: int, now_ns: int) -> int:
        """Our number for a forwarded one; 0 where it came before, or there are too many."""
        key = (sender, number)
        if key in self._hosted_ids:
            return 0
        if len(self._hosted) >= ASKED_MAX:
            self._refused += 1
            self._reply(sender, number, Refusal(f"{ASKED_MAX} requests wait already"))
            return 0
        own = self._next_id
        self._next_id += 1
        self._hosted[own] = _Hosted(sender, number, now_ns + HOSTED_NS)
        self._hosted_ids[key] = own
        return own

    def finish(self, number: int, answer: Answer) -> None:
        """Its answer; nothing where nobody waits for it any more."""
        asked = self._asked.pop(number, None)
        if asked is not None:
            asked.answered(answer)
            return
        hosted = self._hosted.get(number)
        if hosted is not None and not isinstance(answer, Unknown):
            self._reply(hosted.sender, hosted.id, answer)

    def give_up(self, reason: str) -> None:
        """Nobody answers those asked here any more: whoever has a session asks again at once."""
        asked, self._asked = self._asked, {}
        for one in asked.values():
            one.answered(Unknown(reason))

    def expire(self, now_ns: int) -> None:
        """Those whose time is over."""
        for number in [number for number, asked in self._asked.items() if now_ns >= asked.until_ns]:
            self._asked.pop(number).answered(Unknown("no answer in time"))
        while self._hosted and next(iter(self._hosted.values())).until_ns <= now_ns:
            hosted = self._hosted.pop(next(iter(self._hosted)))
            del self._hosted_ids[hosted.sender, hosted.id]

    def level(self, group: int) -> Level:
        """How many wait."""
        return ASKED.at(len(self._asked), ASKED_MAX, self._refused, str(group))
