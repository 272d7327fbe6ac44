"""The shadow of one device: what is wanted, what is there, and what still differs and why. No I/O."""

from __future__ import annotations

import base64
from collections.abc import Iterator, Mapping
from typing import Any, Final

import msgspec

from gateway.core.both_changed import BothChanged, Settled, is_gateway, read, write
from gateway.core.point import Point, Value
from gateway.core.quality import GOOD, Quality, is_good, of_value
from gateway.core.replica import News
from gateway.features.shadows.messages import ALL_DESIRED, DesiredChange
from gateway.features.shadows.other_side import OtherSide
from gateway.pipeline.translate.command_value import Refused, value_from_json
from gateway.pipeline.translate.faults import nearest
from gateway.pipeline.translate.payload import honest, quality_text

READ_ONLY: Final = "it is read-only: it has no write: in the configuration"
ROUNDED: Final = 1e-4  # share by which a number may be off for having been stored in a register


class SyncedTag(msgspec.Struct, frozen=True, kw_only=True):
    """One tag of a shadow."""

    point: Point
    both_changed: BothChanged = "newest"
    within_ns: int = 10_000_000_000  # how old a wanted value may be that is written by itself
    is_led: bool = False  # only the leader of a cluster writes it


class PendingDesired(msgspec.Struct, frozen=True):
    """A value that is wanted, and that its device does not show."""

    tag: str
    value: Any  # as it was said, in JSON
    at_ms: int  # when it was said
    site: str
    target: Value = None  # the same for the device
    fault: str = ""  # why it can never be written
    choices: tuple[Any, ...] = ()  # among which somebody must decide


class Shadow:
    """Paths are `desired/TAG`, `reported/TAG`, `quality/TAG` where it is not good, and `delta/TAG`: why."""

    def __init__(
        self, device: str, side: OtherSide, tags: Mapping[str, SyncedTag], *, is_sure: bool = True
    ) -> None:
        """`is_sure`: this side knows all that it has told; not after a power cut."""
        self.device: Final = device
        self.side: Final = side
        self.tags = tags
        self.unsure = set[str]() if is_sure else set(tags)
        self._readings: dict[str, tuple[Value, Quality]] = {}
        self._reasons: dict[str, str] = {}  # of what differs, by tag
        self._touched: set[str] = set()  # tags of which there is something to tell

    def use(self, tags: Mapping[str, SyncedTag]) -> None:
        """Share these from now on."""
        self._touched |= self._readings.keys() - tags.keys()
        self.tags = tags
        self._readings = {tag: found for tag, found in self._readings.items() if tag in tags}

    # What the device shows

    def read(self, tag: str, value: Value, quality: Quality) -> None:
        """A reading. `tell` has the other side know it."""
        self._readings[tag] = honest(value, quality)
        self._touched.add(tag)

    def reading(self, tag: str) -> tuple[Value, Quality] | None:
        """The last one."""
        return self._readings.get(tag)

    def tell(self, reasons: Mapping[str, str], now_ms: int) -> bool:
        """Note what is there, and why wanted values are not. Whether that is news."""
        touched = self._touched | {tag for tag, _ in self._reasons.items() ^ reasons.items()}
        self._reasons, self._touched = dict(reasons), set()
        anew = self.unsure & self._readings.keys()
        self.unsure -= anew
        new: dict[str, Any] = {}
        gone = []
        for tag in touched | anew:
            for path, value in self._there(tag):
                known = self.side.replica.changes(path)
                values = [one.value for one in known if not one.is_removed]
                if value is None and (values or tag in anew):
                    gone.append(path)
                elif value is not None and (not values or any(one != value for one in values) or tag in anew):
                    new[path] = value
        if new or gone:
            self.side.replica.write(new, now_ms, removed=gone)
        return bool(new or gone)

    def _there(self, tag: str) -> Iterator[tuple[str, Any]]:
        """What the gateway says of a tag, by path; None where there is nothing."""
        yield f"delta/{tag}", self._reasons.get(tag)
        if tag in self._readings or tag not in self.tags:  # before the first reading nothing is known
            value, quality = self._readings.get(tag, (None, GOOD))
            yield f"reported/{tag}", None if value is None else plain(value)
            yield f"quality/{tag}", None if is_good(of_value(quality)) else quality_text(quality)

    def hear(self, news: News) -> None:
        """What the other end says. What only gateways tell is put right by the next `tell`.

        Several gateways that read the device never answer each other: each tells what changes for itself.
        """
        for path in self.side.hear(news):
            part, _, tag = path.partition("/")
            sites = [one.site for one in self.side.replica.changes(path)]
            if part in {"delta", "reported", "quality"} and not all(map(is_gateway, sites)):
                self._touched.add(tag)

    # What is wanted

    def want(self, tag: str, value: Any, now_ms: int, *, site: str = "") -> None:
        """Somebody wants a value; None: nothing more is wanted. As `Replica.write`."""
        write(self.side.replica, f"desired/{tag}", value, self._rule(tag), now_ms, site=site)

    def desire(self, change: DesiredChange, now_ms: int, *, site: str) -> list[str]:
        """What somebody wants who numbers nothing. Tags of which newer wishes are known: they stay."""
        at_ms = now_ms if change.at_ms is None else change.at_ms
        if ALL_DESIRED in change.removed:
            every = tuple([f"{ALL_DESIRED}{tag}" for tag, _ in self.desired()])
            change = msgspec.structs.replace(change, removed=every)
        outdated = []
        for path, value in {**change.values, **dict.fromkeys(change.removed)}.items():
            tag = path.partition("/")[2]
            found = self.wanted_now(tag)
            if change.at_ms is not None and found is not None and found.at_ms >= at_ms:
                if found.value != value:
                    outdated.append(tag)
            elif found is None or found.value != value or found.choices or change.at_ms is not None:
                self.want(tag, value, at_ms, site=site)
        return outdated

    def wanted_now(self, tag: str) -> Settled | None:
        """What is wanted of a tag, whatever the device shows."""
        return read(self.side.replica, f"desired/{tag}", self._rule(tag))

    def desired(self) -> Iterator[tuple[str, Settled]]:
        """All that is wanted, by tag."""
        paths = [path for path in self.side.replica if path.startswith("desired/")]
        for tag in dict.fromkeys([self._tag_of(path) for path in paths]):
            if (found := self.wanted_now(tag)) is not None:
                yield tag, found

    def differences(self) -> Iterator[PendingDesired]:
        """Wanted values that the device does not show."""
        for tag, found in self.desired():
            choices = tuple([None if one.is_removed else one.value for one in found.choices])
            wanted = PendingDesired(tag, found.value, found.at_ms, found.site, choices=choices)
            synced = self.tags.get(tag)
            if synced is None:
                fault = f"{self.device} has no tag {tag!r} in `sync`{nearest(tag, self.tags)}"
                yield msgspec.structs.replace(wanted, fault=fault)
            elif choices:
                yield wanted
            else:
                try:
                    target = value_from_json(synced.point, found.value)
                except Refused as refused:
                    yield msgspec.structs.replace(wanted, fault=str(refused))
                    continue
                if not self.shows(tag, target):
                    fault = "" if synced.point.writable else READ_ONLY
                    yield msgspec.structs.replace(wanted, target=target, fault=fault)

    def shows(self, tag: str, value: Value) -> bool:
        """Whether the device shows a value, as far as its registers can."""
        found = self._readings.get(tag, (None, 0))[0]
        if isinstance(found, int | float) and isinstance(value, int | float):
            return abs(found - value) <= max(abs(value) * ROUNDED, self.tags[tag].point.deadband)
        return found == value

    def reason(self, tag: str) -> str:
        """Why it differs, as the other side is told; empty where it does not."""
        return self._reasons.get(tag, "")

    @property
    def differing(self) -> int:
        """How many tags do not show what is wanted."""
        return len(self._reasons)

    def _rule(self, tag: str) -> BothChanged:
        synced = self.tags.get(tag)
        return "newest" if synced is None else synced.both_changed

    def _tag_of(self, path: str) -> str:
        """A path in an object is one of its tag."""
        tag = path.removeprefix("desired/")
        return tag if tag in self.tags else tag.partition("/")[0]


def plain(value: Value) -> Any:
    """As JSON has it, and as it comes back."""
    return base64.b64encode(value).decode() if isinstance(value, bytes) else value
