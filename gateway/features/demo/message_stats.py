"""Counts the messages received from the broker, independently of the gateway's code.

Topics and payloads are those of `configs/demo`: `plant/<site>/<device>/<tag>` carries one value, and
`plant/<site>/<device>` a complete scan. Both have epoch `e`, sequence number `n` and, for further parts of a
batch, `p`.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from gateway.kit.mqtt.wire.events import Message

ROOT: Final = "plant/"  # prefix of every topic, before the site name
IDENTITIES_MAX: Final = 100_000  # message identities kept to detect duplicates; about an hour of the demo
AHEAD_MAX: Final = 10_000  # sequence numbers buffered after a gap before the gap counts as permanent


class SequenceTracker:
    """Tracks which sequence numbers of one epoch were received, in bounded memory."""

    def __init__(self, first: int) -> None:
        self._upto = first  # every number up to this one was received or is counted as lost
        self._ahead: set[int] = set()
        self._lost = 0

    def add(self, number: int) -> None:
        """Record a received sequence number. Numbers may arrive in any order."""
        if number > self._upto:
            self._ahead.add(number)
        if len(self._ahead) > AHEAD_MAX:
            lowest = min(self._ahead)
            self._lost += lowest - self._upto - 1
            self._upto = lowest - 1
        while self._upto + 1 in self._ahead:
            self._upto += 1
            self._ahead.remove(self._upto)

    @property
    def missing(self) -> int:
        """The count of missing sequence numbers below the highest one received."""
        open_gap = max(self._ahead) - self._upto - len(self._ahead) if self._ahead else 0
        return self._lost + open_gap


class Tag(msgspec.Struct, frozen=True):
    """The last published value of a tag."""

    value: Any
    quality: str


class MessageStats:
    """Counts messages, keeps the last value of each tag, and detects gaps and duplicates."""

    def __init__(self, *, site: str) -> None:
        self.prefix: Final = f"{ROOT}{site}/"
        self.tags: Final[dict[str, Tag]] = {}
        self.messages = 0  # value messages, excluding retained ones
        self.scans = 0
        self.unreadable = 0
        self.duplicates = 0
        self._identities: Final[dict[tuple[str, int, int, int], None]] = {}  # in the order of arrival
        self._numbers: Final[dict[int, SequenceTracker]] = {}  # by epoch

    @property
    def epochs(self) -> int:
        """The number of gateway runs seen."""
        return len(self._numbers)

    @property
    def gaps(self) -> int:
        """The count of sequence numbers missing so far, across all topics and epochs."""
        return sum(numbers.missing for numbers in self._numbers.values())

    @property
    def good(self) -> int:
        """The number of tags whose last quality is good."""
        return sum(tag.quality == "good" for tag in self.tags.values())

    def record(self, message: Message) -> str | None:
        """Count a message. Return `device/tag` if it carries a live value of that tag, otherwise None."""
        if message.retain or not message.topic.startswith(self.prefix):
            return None
        parts = message.topic.removeprefix(self.prefix).split("/")
        if len(parts) > 2 or parts[-1] == "":
            return None  # a command or its response
        try:
            fields = msgspec.json.decode(message.payload)
        except msgspec.DecodeError:
            fields = None
        if not isinstance(fields, dict) or "v" not in fields:
            self.unreadable += 1
            return None
        self.messages += 1
        self._record_identity(message.topic, fields)
        if len(parts) == 1:
            self.scans += 1
            return None
        name = "/".join(parts)
        self.tags[name] = Tag(fields["v"], fields.get("q", "good"))
        return name

    def _record_identity(self, topic: str, fields: dict[str, Any]) -> None:
        epoch, number, part = fields.get("e"), fields.get("n"), fields.get("p", 0)
        if not isinstance(epoch, int) or not isinstance(number, int) or not isinstance(part, int):
            return
        identity = (topic, epoch, number, part)
        if identity in self._identities:
            self.duplicates += 1
            return
        self._identities[identity] = None
        if len(self._identities) > IDENTITIES_MAX:
            del self._identities[next(iter(self._identities))]
        self._numbers.setdefault(epoch, SequenceTracker(number)).add(number)
