"""A state in parts, for members that do not trust each other.

Whoever is behind hears what the state consists of, which f + 1 members have signed; takes over what is equal
in his own newest snapshot, and asks for the rest, from one member after the other. Each part is checked as it
comes: a liar costs one part, not all.
"""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Callable
from typing import Final, TypeAlias

import msgspec

from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.snapshots import read_header

PART_BYTES: Final = 128 << 10  # the same on every member: what they sign depends on it
ASKED_MAX: Final = 16  # parts at once
PATIENCE_NS: Final = 1_000_000_000  # without a part that was asked for; then another member is asked
KEPT_NS: Final = 10_000_000_000  # since anybody asked, or anything came
_HASH_BYTES: Final = 32  # at the end of a snapshot: of everything before


class Outline(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """What a snapshot consists of: a SHA-256 of each part. Its own is what checkpoints say."""

    index: int
    digests: tuple[bytes, ...]

    def digest(self) -> bytes:
        """Of all of it."""
        return hashlib.sha256(_ENCODER.encode(self)).digest()


class WantParts(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """Some of them, by number."""

    index: int
    numbers: tuple[int, ...]


class GotPart(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """One of them."""

    index: int
    number: int
    data: bytes


PartMessage: TypeAlias = Outline | WantParts | GotPart
_ENCODER: Final = msgspec.msgpack.Encoder()


def cut(data: bytes, part_bytes: int) -> tuple[Outline, list[bytes]]:
    """A whole snapshot but for its checksum: the header, whose length changes, and pieces of the state."""
    header, start = read_header(data)
    end = len(data) - _HASH_BYTES
    parts = [data[:start], *(data[at : min(at + part_bytes, end)] for at in range(start, end, part_bytes))]
    return Outline(header.index, tuple(hashlib.sha256(part).digest() for part in parts)), parts


class SnapshotOffer(msgspec.Struct):
    """A snapshot that others ask for."""

    outline: Outline
    parts: list[bytes]
    until_ns: int


class SnapshotFetch(msgspec.Struct):
    """A snapshot of which parts are missing."""

    outline: Outline
    sources: deque[NodeId]
    since_ns: int  # something came, or another member was asked
    parts: dict[int, bytes] = msgspec.field(default_factory=dict)
    asked: set[int] = msgspec.field(default_factory=set)
    is_stuck: bool = False  # nobody answers who has it
    liars: set[NodeId] = msgspec.field(default_factory=set)  # they gave false parts

    def fill(self, known: list[bytes]) -> None:
        """Take over what is equal."""
        by_digest = {hashlib.sha256(part).digest(): part for part in known}
        for number, digest in enumerate(self.outline.digests):
            if digest in by_digest:
                self.parts[number] = by_digest[digest]

    def missing(self) -> tuple[int, ...]:
        """The next ones to ask for."""
        numbers = (number for number in range(len(self.outline.digests)) if number not in self.parts)
        return tuple(number for number, _ in zip(numbers, range(ASKED_MAX), strict=False))


class Parts:
    """One member's: it gives one snapshot at a time, and gets one."""

    def __init__(
        self,
        *,
        say: Callable[[NodeId, PartMessage], None],
        read: Callable[[Callable[[bytes | None], None]], None],
        is_vouched: Callable[[int, bytes], bool],
        take: Callable[[NodeId, bytes, int], None],
        ask_another: Callable[[], None],
        part_bytes: int,
    ) -> None:
        """`read(done)`: our newest snapshot, aside. `take(sender, data, now_ns)`: a whole one came.

        `ask_another()`: whoever offered one lied, and another member should.
        """
        self._say: Final = say
        self._read: Final = read
        self._is_vouched: Final = is_vouched
        self._take: Final = take
        self._ask_another: Final = ask_another
        self._part_bytes: Final = part_bytes
        self._giving: SnapshotOffer | None = None
        self._getting: SnapshotFetch | None = None
        self._now_ns = 0  # of the last tick

    def step(self, sender: NodeId, message: PartMessage, now_ns: int) -> None:
        """Any of the three; never raises for what a member says."""
        if isinstance(message, Outline):
            self._on_outline(sender, message, now_ns)
        elif isinstance(message, WantParts):
            self._on_want(sender, message, now_ns)
        else:
            self._on_part(sender, message, now_ns)

    def tick(self, now_ns: int) -> None:
        """Now and then: forget what nobody wants, and ask another one for what does not come."""
        self._now_ns = now_ns
        if self._giving is not None and now_ns >= self._giving.until_ns:
            self._giving = None
        getting = self._getting
        if getting is None or now_ns < getting.since_ns + PATIENCE_NS:
            return
        if not getting.sources or getting.is_stuck:
            if now_ns >= getting.since_ns + KEPT_NS:
                self._getting = None
            return
        getting.is_stuck = len(getting.sources) == 1
        getting.sources.rotate(-1)
        getting.since_ns = now_ns
        self._ask(getting, now_ns)

    # Giving

    def offer(self, to: NodeId, after: int) -> None:
        """Our newest snapshot; or the one that others get now, where that reaches further than `after`."""
        giving = self._giving
        if giving is not None and giving.outline.index > after:
            giving.until_ns = self._now_ns + KEPT_NS
            self._say(to, giving.outline)
            return

        def found(data: bytes | None) -> None:
            if data is not None:
                self._giving = SnapshotOffer(*cut(data, self._part_bytes), self._now_ns + KEPT_NS)
                self._say(to, self._giving.outline)

        self._read(found)

    def _on_want(self, sender: NodeId, message: WantParts, now_ns: int) -> None:
        giving = self._giving
        if giving is not None and giving.outline.index == message.index:
            giving.until_ns = now_ns + KEPT_NS
            for number in message.numbers[:ASKED_MAX]:
                if 0 <= number < len(giving.parts):
                    self._say(sender, GotPart(message.index, number, giving.parts[number]))

    # Getting

    def _on_outline(self, sender: NodeId, outline: Outline, now_ns: int) -> None:
        before = self._getting
        if before is not None and sender in before.liars:
            return
        if before is not None and before.outline == outline:
            if sender not in before.sources:
                self._add_source(before, sender, now_ns)
            return
        if before is not None and before.sources and not before.is_stuck:
            return  # it is on its way
        if not self._is_vouched(outline.index, outline.digest()):
            return
        getting = self._getting = SnapshotFetch(outline, deque([sender]), now_ns)
        if before is not None:
            getting.liars = before.liars
            getting.fill([*before.parts.values()])

        def found(data: bytes | None) -> None:
            if data is not None:
                getting.fill(cut(data, self._part_bytes)[1])
            if self._getting is getting:
                self._ask(getting, now_ns)

        self._read(found)

    def _add_source(self, getting: SnapshotFetch, sender: NodeId, now_ns: int) -> None:
        """One more has it: asked at once where nobody else gives anything."""
        if getting.sources and not getting.is_stuck:
            getting.sources.append(sender)
            return
        getting.sources.appendleft(sender)
        getting.since_ns, getting.is_stuck = now_ns, False
        self._ask(getting, now_ns)

    def _ask(self, getting: SnapshotFetch, now_ns: int) -> None:
        missing = getting.missing()
        source = getting.sources[0]
        if missing:
            getting.asked = set(missing)
            self._say(source, WantParts(getting.outline.index, missing))
            return
        self._getting = None
        body = b"".join(getting.parts[number] for number in range(len(getting.parts)))
        self._take(source, body + hashlib.sha256(body).digest(), now_ns)

    def _on_part(self, sender: NodeId, message: GotPart, now_ns: int) -> None:
        getting = self._getting
        if getting is None or message.index != getting.outline.index or message.number not in getting.asked:
            return
        if hashlib.sha256(message.data).digest() != getting.outline.digests[message.number]:
            if sender in getting.sources:
                getting.sources.remove(sender)
                getting.liars.add(sender)
                if getting.sources:
                    self._ask(getting, now_ns)
                else:
                    self._ask_another()
            return
        getting.parts[message.number] = message.data
        getting.asked.discard(message.number)
        getting.since_ns, getting.is_stuck = now_ns, False
        if not getting.asked and getting.sources:
            self._ask(getting, now_ns)
