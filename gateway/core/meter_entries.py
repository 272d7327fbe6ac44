"""The dated facts about a meter that only its user knows. They apply when a figure is calculated."""

from __future__ import annotations

from datetime import datetime, timedelta, tzinfo
from typing import Final, Literal, NamedTuple, TypeAlias

import msgspec

from gateway.core.clock import NS_PER_S

# `description` is added by the gateway when the description of a meter changes.
EntryKind: TypeAlias = Literal["tenant", "description", "replaced", "same", "reading", "leave-out"]
TENANT_KINDS: Final = frozenset({"tenant", "description"})
VERSION: Final = 2  # of new entries. In version 1, a changed description could end an entered tenancy.


def flat_meters(flat: str) -> str:
    """Return what stands for all present and future meters of a flat in an entry."""
    return f"{flat}/*"


class MeterEntry(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One entry. This is a stored format. Days and times are local, so they follow the site's time zone."""

    meter: str  # the identity of the tag, or `flat_meters`
    kind: EntryKind
    day: str  # such as 2026-04-16
    time: str = ""  # of a reading, such as 10:30; default: the start of the day
    last_day: str = ""  # of a range that is left out
    tenant: str = ""
    former: tuple[str, str] = ("", "")  # the tenant and the description before a changed description
    number: str = ""  # of the new meter
    old_reading: float | None = None  # the last one of the replaced meter
    reading: float | None = None  # taken by hand, or the first one of the new meter
    unit: str = ""  # of the readings
    by: str = ""
    version: int = 1

    def bounds_ns(self, zone: tzinfo) -> tuple[int, int]:
        """Return the start and end of the entry's days. Both are equal for a reading or a tenant."""
        start = end = datetime.fromisoformat(f"{self.day}T{self.time or '00:00'}")
        if self.kind in {"replaced", "same", "leave-out"}:
            end = datetime.fromisoformat(self.last_day or self.day) + timedelta(days=1)
        start_s, end_s = (int(local.replace(tzinfo=zone).timestamp()) for local in (start, end))
        return start_s * NS_PER_S, end_s * NS_PER_S


class DatedEntry(NamedTuple):
    """An entry with its times, and with its readings in the current unit of its tag."""

    start_ns: int
    end_ns: int
    id: str
    entry: MeterEntry
    old_reading: float = 0
    reading: float = 0
    day_ns: int = 0  # the start of its first day

    @property
    def kind(self) -> EntryKind:
        """The kind of the entry."""
        return self.entry.kind
