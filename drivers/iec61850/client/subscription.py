"""Follows the reports of one block: its data set, its sequence, and the position in the relay's buffer.

A position holds the identifiers and times of the last two entries. The gateway resumes after the older one,
and so receives the newer one again. If that has another time, the relay has restarted and reuses identifiers.
Without identifiers, it holds the last entry's time, and how many had that time. It ends with the seal
of the block's baseline.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import Final

from drivers.iec61850.client.baseline import Baseline
from drivers.iec61850.client.blocks import ControlBlock
from drivers.iec61850.client.channels import Channel, path_of
from drivers.iec61850.client.intake import Intake, Source
from drivers.iec61850.client.members import Member
from drivers.iec61850.client.rewind import Rewind
from drivers.iec61850.config import ReportBlock
from drivers.iec61850.wire.data import Path, entry_time
from drivers.iec61850.wire.mms import Name
from drivers.iec61850.wire.report import (
    DATA_CHANGE,
    DATA_UPDATE,
    ENTRY_ID,
    INTEGRITY,
    INTERROGATION,
    QUALITY_CHANGE,
    TIME,
    Report,
)
from gateway.kit.driver import ber

REWIND: Final = b"\x05\x00"  # a position without entries
_SEAL, _LAST_TIME = 0x80, 0x81  # tags in a position
_TIME_BYTES: Final = 6
_LAST_NUMBERS: Final = frozenset({0xFF, 0xFFFF, 0xFFFF_FFFF})


class RestartError(Exception):
    """The block must be enabled again on a new connection."""


def _is_reported(channel: Channel, triggers: int) -> bool:
    """Return whether a block with these triggers is of use for a channel. A state needs each change."""
    if triggers & DATA_CHANGE or _is_periodic(channel, triggers):
        return True
    return bool(triggers & DATA_UPDATE) and channel.kind in {"float", "counter", "int"}


def _is_periodic(channel: Channel, triggers: int) -> bool:
    return bool(triggers & INTEGRITY) and channel.kind in {"float", "counter"}


class Subscription:
    """One configured block. It outlives connections."""

    def __init__(self, model: ReportBlock, intake: Intake, on_loss: Callable[[str], None]) -> None:
        self.model: Final = model
        self.block: ControlBlock | None = None  # as last read
        self.is_active = False
        self.problem = ""  # why it is not active
        self.names: list[Name | None] = []  # the members of the data set
        self.channels: set[Channel] = set()  # the channels whose values it reports
        self.without_quality: set[Channel] = set()  # those of them whose `q` must be polled
        self.also_polled: set[Channel] = set()  # those of them that may change without a report
        self.untriggered: set[Channel] = set()  # other channels in the data set, which no trigger reports
        self.removed: set[Channel] = set()  # the channels that a new revision of the data set lacks
        self.is_replaying = False
        self.is_interrogated = False  # the gateway has requested an interrogation
        self.needs_interrogation = False
        self.is_settling = False  # an interrogation was requested a moment ago
        self.is_doubtful = False  # a report was unusable since then
        self.is_silent = False  # it has accepted an interrogation, and sent no report since
        self.received = 0
        self._intake: Final = intake
        self._on_loss: Final = on_loss
        self._members: list[Member | None] = []
        self._revision: int | None = None
        self._old_revision: int | None = None  # of entries that were buffered before the data set changed
        self._baseline: Final = Baseline()
        self._position: bytes | None = None  # new, and not yet stored
        self._last_entry = b""
        self._delivered: dict[bytes, bytes] = {}  # entries that the relay may send again, with their times
        self._rewind: Rewind | None = None
        self._last_time, self._count_at_time = b"", 0  # of entries without identifiers
        self._followed: set[Channel] = set()  # the channels when it was last active
        self._expects_overflow = False
        self._sequence: int | None = None
        self._segment = 0
        self._touched: dict[Channel, int] = {}

    @property
    def label(self) -> str:
        """The block's name in messages."""
        return self.model.at + ("" if self.model.instance is None else f"{self.model.instance:02}")

    @property
    def is_buffering(self) -> bool:
        """Whether the block is active, and delivers the changes during an outage."""
        return self.is_active and self.block is not None and self.block.is_buffered

    def bind(self, channels: Iterable[Channel]) -> None:
        """Take those of the resolved channels whose changes the block reports."""
        assert self.block is not None
        triggers = self.block.triggers
        by_object: dict[Path, list[Channel]] = {}
        for channel in channels:
            if not channel.is_instantaneous:
                by_object.setdefault(channel.value_path[:4], []).append(channel)

        def members(allowed: Collection[Channel] | None) -> list[Member | None]:
            result = []
            for name in self.names:
                inside = by_object.get(path_of(name)[:4], []) if name else []
                inside = [channel for channel in inside if allowed is None or channel in allowed]
                result.append(Member(name, inside) if name and inside else None)
            return result

        contained = {channel for member in members(None) if member for channel in member.with_value}
        self.channels = {channel for channel in contained if _is_reported(channel, triggers)}
        self.untriggered = contained - self.channels
        self.also_polled = {
            c
            for c in self.channels
            if self.is_silent or not (triggers & DATA_CHANGE or _is_periodic(c, triggers))
        }
        self._members = members(self.channels)
        if self.is_active:
            self._baseline.keep_only(self.channels)
            self._followed = self.channels
        self.without_quality = {channel for channel in self.channels if channel.q_path}
        if triggers & QUALITY_CHANGE:
            self.without_quality -= {c for member in self._members if member for c in member.with_quality}

    def gaps(self, names: Callable[[set[Channel]], str]) -> list[str]:
        """Return what the active block cannot report. `names` lists the tags of channels, or is empty."""
        assert self.block is not None
        if self.is_silent and (tags := names(self.channels)):
            return [
                f"{self.label} is enabled but has not answered an interrogation, so the gateway polls {tags}"
            ]
        has_trigger = self.block.triggers & QUALITY_CHANGE
        about_tags = {
            "has no trigger data-change, so the gateway polls": self.untriggered | self.also_polled,
            f"has no {'q in its data set' if has_trigger else 'trigger quality-change'}, so the gateway "
            "polls the quality of": self.without_quality - self.also_polled,
            f"has the new revision {self._revision}, so the gateway polls": self.removed,
        }
        gaps = [f"{self.label} {text} {tags}" for text, some in about_tags.items() if (tags := names(some))]
        if missing := self.block.missing_fields:
            gaps.append(
                f"{self.label} has no {', '.join(missing)} in OptFlds, and the relay does not add that, so "
                "lost or repeated events may go unnoticed"
            )
        return gaps

    def with_separate_quality(self) -> set[Channel]:
        """Return the channels whose value can be reported without its `q`."""
        together = {c for m in self._members if m for c in set(m.with_value).intersection(m.with_quality)}
        return {channel for channel in self.channels - together if channel.q_path}

    async def resume(self, get_position: Callable[[str], bytes | None]) -> None:
        """Prepare for the reports of a new connection, and tell the relay where to continue."""
        block = self.block
        assert block is not None
        revision = block.attributes.get("ConfRev")
        previous, self._revision = self._revision, None if revision is None else int.from_bytes(revision)
        is_revised = previous not in {None, self._revision}
        if is_revised:
            self.removed = (self.removed | self._followed) - self.channels - self.untriggered
        self._rewind, self.is_silent = None, False
        self._sequence, self._segment, self._touched = None, 0, {}
        self.is_replaying, self.is_interrogated, self.needs_interrogation = block.is_buffered, False, True
        if not block.is_buffered:
            self._baseline.clear()
            return
        parts = ber.split(get_position(block.key) or b"")
        entries = [content for tag, content in parts if tag == ber.OCTETS]
        self._delivered = dict(zip(entries[::2], entries[1::2], strict=True))
        last_entry = b"".join(ber.encode(ber.OCTETS, part) for part in entries[-2:])
        last_time = b"" if entries else dict(parts).get(_LAST_TIME, b"")
        self._last_time, self._count_at_time = (
            last_time[:_TIME_BYTES],
            int.from_bytes(last_time[_TIME_BYTES:]),
        )
        if last_time:
            last_entry, self._rewind = (
                ber.encode(_LAST_TIME, last_time),
                Rewind(self._last_time, self._count_at_time),
            )
        if last_entry != self._last_entry:  # an earlier run or the partner has stored it
            self._baseline.load(block.key, dict(parts).get(_SEAL, b""), get_position)
        self._last_entry = last_entry
        if not block.options & (ENTRY_ID | TIME):  # nothing would identify the repeats after a rewind
            self._expects_overflow, self._rewind, self._delivered = False, None, {}
            self._baseline.clear()
            if self.received:
                self._on_loss(
                    f"{self.label}: without entryID, reports that were in transit cannot be repeated"
                )
            return
        self._expects_overflow = not await block.resume(list(self._delivered))
        if self._expects_overflow and self._rewind is None:
            self._baseline.clear()
            if self._delivered and is_revised:
                self._on_loss(
                    f"{self.label}: the new revision {self._revision} has erased the relay's buffer"
                )
            elif self._delivered:
                self._on_loss(f"{self.label}: the relay's buffer has overflowed or was erased")

    def end_rewind(self) -> None:
        """End the search for the last delivered entry, and pass on what was held. Raises `RestartError`."""
        rewind, self._rewind = self._rewind, None
        if rewind is not None and not rewind.is_found:
            self.lose("the relay's buffer has overflowed or was erased")
            for report in rewind.held:
                self._take(report)

    def take_positions(self) -> dict[str, bytes]:
        """Return what must be stored with the values of the reports since the last call."""
        if self._position is None or self.block is None:
            return {}
        positions = self._baseline.save(self.block.key)
        positions[self.block.key] = b"%b%c\x07%b" % (self._position, _SEAL, self._baseline.seal)
        self._position = None
        return positions

    def matches(self, report: Report) -> bool:
        """Return whether a report has the block's RptID, which may be empty or lack the instance."""
        assert self.block is not None
        identifier = self.block.attributes["RptID"] or self.block.key.encode()
        found = report.identifier
        return found == identifier or found.rstrip(b"0123456789") == identifier.rstrip(b"0123456789")

    def lose(self, reason: str) -> None:
        """Report lost events, and have the block interrogated."""
        self.needs_interrogation = True
        self._baseline.clear()
        self._on_loss(f"{self.label}: {reason}")

    def doubt(self) -> None:
        """Have the values read again after an unusable report, by polling if it may be the interrogation."""
        self._baseline.clear()
        if self.is_settling:
            self.is_doubtful = True
        else:
            self.needs_interrogation = True

    def on_report(self, report: Report) -> None:
        """Pass on a report once its last segment has arrived. Raises `RestartError`."""
        self.received += 1
        self.is_silent = False
        if report.segment != self._segment:
            self.lose("a segment of a report is missing")
        if not report.segment:
            self._check_sequence(report.sequence)
        self._segment = report.segment + 1 if report.has_more else 0
        expects_overflow, self._expects_overflow = (
            self._expects_overflow,
            self._expects_overflow and report.has_more,
        )
        if self._delivered and self._is_repeated(report):
            return
        if self._rewind is not None:
            if self._rewind.takes(report):
                return
            self.end_rewind()
        if report.has_overflowed and not expects_overflow and not report.segment:
            self.lose("the relay's buffer has overflowed")
        self._take(report)

    def _take(self, report: Report) -> None:
        if self._fits(report):
            members, values, offsets, touched = self._members, report.values, report.offsets, self._touched
            for index, start, end, reason in zip(
                report.members, offsets, offsets[1:], report.reasons, strict=False
            ):
                if (member := members[index]) is not None:
                    member.decode(values, start, end, touched, reason)
        if report.has_more:
            return
        if (
            self.is_replaying
            and self.is_interrogated
            and report.reasons
            and report.reasons[0] & INTERROGATION
        ):
            self.is_replaying = False
        touched, self._touched = self._touched, {}
        if self.is_replaying:  # the time of arrival would be wrong by the length of the outage
            self._intake.add_report(touched, self._baseline, Source.REPLAY, entry_time(report.time))
        else:
            self._intake.add_report(touched, self._baseline, Source.REPORT)
        if any(report.entry_id):
            entry_id, time = report.entry_id, report.time
            entry = b"\x04%c%b\x04%c%b" % (len(entry_id), entry_id, len(time), time)
            self._position, self._last_entry = self._last_entry + entry, entry
        elif len(report.time) == _TIME_BYTES and self.block is not None and self.block.is_buffered:
            self._count_at_time = self._count_at_time + 1 if report.time == self._last_time else 1
            self._last_time = report.time
            self._position = self._last_entry = ber.encode(
                _LAST_TIME, report.time + self._count_at_time.to_bytes(4)
            )

    def _check_sequence(self, number: int | None) -> None:
        previous, self._sequence = self._sequence, number
        if previous is None or number is None or number == previous + 1:
            return
        if not (number <= 1 and previous in _LAST_NUMBERS):
            self.lose(f"report {number} follows report {previous}")

    def _is_repeated(self, report: Report) -> bool:
        time = self._delivered.get(report.entry_id)
        if time is None:
            self._delivered = {}
            return False
        if time == report.time:
            return True
        self._position = REWIND
        self._on_loss(f"{self.label}: the relay has restarted, which erases its buffer")
        raise RestartError("the relay has restarted, so its buffer is read from the start")

    def _fits(self, report: Report) -> bool:
        """Return whether the report belongs to the data set that was read."""
        is_same = report.revision is None or self._revision in {None, report.revision}
        # Some relays round the inclusion bits up to whole bytes.
        size = len(self._members)
        if is_same and size <= report.size < size + 8 and (not report.members or report.members[-1] < size):
            return True
        if not is_same and report.revision != self._old_revision:
            self._old_revision = report.revision
            raise RestartError(f"the data set of {self.label} has changed, and is read again")
        self.doubt()
        self._on_loss(f"{self.label}: a report does not match the data set")
        return False
