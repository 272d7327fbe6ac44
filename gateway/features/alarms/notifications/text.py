"""Messages about alarms as people read them."""

from __future__ import annotations

import datetime
from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from gateway.core.alarms import GONE
from gateway.core.figures import exact, zoned_time
from gateway.features.alarms.notifications.outbox import Piece, worst_first

SUBJECT_CHARACTERS_MAX: Final = 150
_WORDS: Final = {"new": "", "reminder": "still: ", "over": "over: "}


class Sender(msgspec.Struct, frozen=True, kw_only=True):
    """Who speaks."""

    gateway: str
    site: str
    zone: datetime.tzinfo
    console: str  # address of its pages; empty: none is known


def subject(sender: Sender, pieces: Sequence[Piece]) -> str:
    """One line: who, how many, and the worst of them."""
    first = worst_first(pieces)[0]
    others = f" and {len(pieces) - 1} more" if len(pieces) > 1 else ""
    text = f"[{sender.gateway}] {_WORDS[first.what]}{first.alarm.text or first.alarm.name}{others}"
    return plain(text)[:SUBJECT_CHARACTERS_MAX]


def body(sender: Sender, pieces: Sequence[Piece], *, more: int) -> str:
    """What happened, the most pressing first. `more`: entries that follow in later messages."""
    lines = [line for piece in worst_first(pieces) for line in _of_piece(sender, piece)]
    if more:
        lines += [f"… and {more} more alarms, which follow."]
    where = f"{sender.gateway} at {sender.site}" if sender.site else sender.gateway
    lines += ["--", f"Edge gateway {plain(where)}"]
    if sender.console:
        lines += [f"{sender.console}/alarms"]
    return "\n".join(lines) + "\n"


def _of_piece(sender: Sender, piece: Piece) -> Iterator[str]:
    alarm = piece.alarm
    yield plain(f"{alarm.priority.upper()}  {_WORDS[piece.what]}{alarm.text or alarm.name}")
    place = f"{alarm.device}/{alarm.tag}" if alarm.tag else alarm.device
    raised = alarm.value if alarm.onset_value is None else alarm.onset_value
    value = "" if raised is None else f" = {raised} {alarm.unit}".rstrip()
    limit = "" if alarm.limit is None else f", limit {exact(alarm.limit)}"
    yield plain(f"  {place}{value}{limit}")
    if alarm.since:
        yield f"  since {zoned_time(alarm.since, sender.zone)}"
    if piece.what == "over":
        yield f"  until {zoned_time(alarm.changed, sender.zone)}"
        if alarm.comment == GONE:
            yield "  removed from the configuration: the condition may still exist"
    elif alarm.state == "latched":
        yield "  latched: the condition has ended, and the alarm waits for an acknowledgement"
    if piece.occurrences > 1:
        yield f"  raised {piece.occurrences} times since the last message"
    yield ""


def plain(text: str) -> str:
    """Without line ends and control characters, which mean something to mail servers and terminals."""
    return "".join([one if one.isprintable() else " " for one in text])
