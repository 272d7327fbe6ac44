"""Time windows in a pair: the standby follows the active gateway, which also leaves checkpoints."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterable, Mapping
from itertools import chain
from typing import Final

import msgspec
from msgspec.structs import replace

from gateway.cluster.wire.commands import VALUE_BYTES_MAX, Put
from gateway.core.pair.duty import Duty
from gateway.features.redundancy.config import PairSpec
from gateway.features.redundancy.ports import Pair
from gateway.features.redundancy.sharing.origins import NEW, WINDOWS, Origin, Origins, Winner, decide
from gateway.features.redundancy.sharing.replica import digest_of
from gateway.features.redundancy.sharing.totals import CHECKPOINT_NS
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.windows.paired import PairedWindows
from gateway.pipeline.windows.partner_state import Provenance
from gateway.pipeline.windows.past_state import Past
from gateway.pipeline.windows.snapshot import SharedTag

PAGE_TAGS: Final = 500  # a message ends with the device that reaches this number, which bounds its CPU time
_PAST_TAGS: Final = 25  # in one message; each has about 60 states
_KEY: Final = b"state/1/windows"
_RESULTS: Final = "follow/1/window results"


class Query(msgspec.Struct, frozen=True):
    """The request of the standby."""

    digests: dict[str, str] = {}  # the requested devices, each with the digest of the state that it has
    offer: dict[str, list[SharedTag]] = {}  # established spans, which the active gateway lacks
    origin: Origin = NEW  # set with the last part of the offer
    past: list[str] = []  # the tags whose past has a gap


class Snapshot(msgspec.Struct, frozen=True):
    """The changed spans of the active gateway, by device."""

    member: int
    revision: int  # of the store
    origin: Origin
    devices: dict[str, list[SharedTag]]
    past: dict[str, Past] = {}


def _digest(tags: Iterable[SharedTag]) -> str:
    return digest_of(
        msgspec.json.encode([replace(tag, saved=replace(tag.saved, until_ns=0)) for tag in tags])
    )


class SharedWindows:
    """A `Follower` for the window tags."""

    def __init__(self, pair: Pair, origins: Origins) -> None:
        self.has_news: Final = asyncio.Event()  # set in each round, and when a span ends
        self._pair: Final = pair
        self._origins: Final = origins
        self._hub: Final = pair.ports.host(Hub)
        self._clock: Final = pair.ports.clock
        self._windows: PairedWindows | None = None
        self._digests: dict[str, str] = {}  # by device, the least recently requested first
        self._requested: set[str] = set()  # the waiting devices that were requested since the last result
        self._unseen: set[str] = set()  # the devices that no snapshot has had yet
        self._to_offer: list[str] = []
        self._with_past: deque[str] = deque()  # the least recently checked tag first
        self._query = Query()
        self._revision = 0  # checkpoints from before it are older than the local state
        self._committed = b""
        self._due_ns = 0
        self._is_notifying = False
        pair.partner.subscribe(_RESULTS, lambda _: self._wake())
        pair.gate.on_change(self._release)

    def engine(self) -> PairedWindows | None:
        """Return the windows of the running configuration, if it has any to share."""
        windows = self._hub.derived.windows
        if not isinstance(windows, PairedWindows) or not (windows.devices or windows.with_past):
            return None
        if windows is not self._windows:
            self._windows, self._digests = windows, dict.fromkeys(windows.devices, "")
            self._unseen, self._with_past = set(windows.devices), deque(windows.with_past)
            spec = self._pair.ports.site().section(PairSpec)
            windows.has_local_addresses = spec is not None and spec.has_local_keys
            windows.held.on_result = self._on_result
        return windows

    @property
    def is_leading(self) -> bool:
        """Whether the standby follows this gateway, which goes on publishing when it loses its majority."""
        gate = self._pair.gate
        return gate.duty is Duty.ACTIVE or (
            gate.duty is Duty.ISOLATED_LAST_ACTIVE and gate.has_current_totals
        )

    def has_caught_up(self) -> bool:
        """Return whether each device's spans have arrived."""
        return self.engine() is None or not self._unseen

    def _wake(self) -> None:
        self._requested.clear()
        self.has_news.set()

    def _on_result(self) -> None:
        self._wake()
        if self.is_leading and not self._is_notifying:
            self._is_notifying = True
            asyncio.get_running_loop().call_soon(self._notify)

    def _notify(self) -> None:
        self._is_notifying = False
        self._pair.partner.notify(_RESULTS, b"")

    def _release(self) -> None:
        if (windows := self.engine()) is not None:
            self._digests = dict.fromkeys(self._digests, "")
            windows.make_due()
            self._hub.on_deadline(self._clock.monotonic_ns())

    def _page(self, devices: Iterable[str]) -> list[str]:
        windows, page, tags = self.engine(), dict[str, None](), 0
        for device in devices:
            if windows is None or tags >= PAGE_TAGS:
                break
            if device not in page:
                page[device] = None
                tags += sum(len(group.plan.tags) for group in windows.devices.get(device, ()))
        return list(page)

    def _export(self, devices: Iterable[str]) -> dict[str, list[SharedTag]]:
        windows, now_ns = self.engine(), self._clock.monotonic_ns()
        return {} if windows is None else {device: windows.export(device, now_ns) for device in devices}

    def _adopt(self, devices: Mapping[str, list[SharedTag]], provenance: Provenance) -> None:
        if (windows := self.engine()) is not None:
            now_ns = self._clock.monotonic_ns()
            self._hub.on_deadline(now_ns)
            for device, tags in devices.items():
                for batch in windows.follow(device, tags, provenance, now_ns):
                    self._hub.put(batch)
            self._hub.arm()

    def _next_gaps(self) -> list[str]:
        """Return some of the tags whose past has a gap, in turn."""
        windows, tags = self.engine(), list[str]()
        for _ in range(min(len(self._with_past), PAGE_TAGS)):
            if windows is None or len(tags) == _PAST_TAGS:
                break
            if windows.lacks_past(self._with_past[0]):
                tags.append(self._with_past[0])
            self._with_past.rotate(-1)
        return tags

    def _encode(self, devices: dict[str, list[SharedTag]], with_past: Iterable[str] = ()) -> bytes:
        pair, windows = self._pair, self.engine()
        past = {} if windows is None else windows.export_past(with_past, self._clock.monotonic_ns())
        return msgspec.json.encode(
            Snapshot(pair.spec.member, pair.store.revision, self._origins.of(WINDOWS), devices, past)
        )

    def query(self) -> bytes:
        """Request the devices whose spans have ended, and then the others in turn."""
        windows = self.engine()
        waiting = [] if windows is None else windows.waiting_devices()
        self._digests |= dict.fromkeys(waiting, "")
        urgent = [device for device in waiting if device not in self._requested]
        digests = {device: self._digests.pop(device) for device in self._page(chain(urgent, self._digests))}
        self._digests |= digests
        self._requested.update(digests)
        if len(urgent) > len(digests):
            self.has_news.set()
        offer = self._export(self._page(self._to_offer))
        is_last = bool(offer) and len(offer) == len(self._to_offer)
        self._query = Query(digests, offer, self._origins.of(WINDOWS) if is_last else NEW, self._next_gaps())
        return msgspec.json.encode(self._query)

    def snapshot(self, query: bytes) -> bytes:
        """Adopt the standby's offer, and return the requested devices that have changed."""
        request = msgspec.json.decode(query, type=Query)
        if request.offer and self._origins.of(WINDOWS) == NEW and not self._hub.is_blocked():
            self._adopt(request.offer, Provenance.ESTABLISHED)
            self._origins.adopt(WINDOWS, request.origin)
        devices = self._export(request.digests).items()
        return self._encode(
            {name: tags for name, tags in devices if _digest(tags) != request.digests[name]}, request.past
        )

    def follow(self, snapshot: bytes) -> None:
        """Adopt the spans, or offer this gateway's own if only those are established."""
        state = msgspec.json.decode(snapshot, type=Snapshot)
        if (windows := self.engine()) is None or self._hub.is_blocked():
            return
        self._unseen -= state.devices.keys()
        if decide(self._origins.of(WINDOWS), state.origin, is_partner_newer=True) is Winner.OWN:
            if any(state.devices.values()):  # otherwise the partner still lacks the configuration
                self._to_offer = self._to_offer[len(self._query.offer) :] or list(windows.devices)
            return
        self._to_offer, self._revision = [], state.revision
        self._origins.adopt(WINDOWS, state.origin)
        self._adopt(state.devices, Provenance.SNAPSHOT)
        windows.follow_past(state.past, self._clock.monotonic_ns())
        for device in state.devices.keys() & self._digests.keys():
            # A state is requested twice, because this gateway's reading may have been behind at first.
            digest = _digest(state.devices[device])
            self._digests[device] = digest if self._digests[device] == f"?{digest}" else f"?{digest}"

    def catch_up(self) -> None:
        """Continue from the partner's checkpoint, if that is newer than its last snapshot."""
        self._committed, self._due_ns = b"", 0
        if (item := self._pair.store.get(_KEY)) is None or self._hub.is_blocked():
            return
        state = msgspec.json.decode(item.value, type=Snapshot)
        is_newer = state.member != self._pair.spec.member and state.revision >= self._revision
        if decide(self._origins.of(WINDOWS), state.origin, is_partner_newer=is_newer) is Winner.PARTNER:
            self._adopt(state.devices, Provenance.CHECKPOINT)
        elif is_newer:
            self._adopt(state.devices, Provenance.OUTRANKED)
        self._revision = state.revision + 1

    async def maintain(self) -> None:
        """Write a checkpoint if a result or a counter has changed. Raises `GatewayError`."""
        if self._pair.gate.duty is Duty.ACTIVE and self._clock.monotonic_ns() >= self._due_ns:
            await self.commit(only_changes=True)

    async def commit(self, *, only_changes: bool = False) -> None:
        """Write a checkpoint of one page of devices, counters first. Raises `GatewayError`."""
        if (windows := self.engine()) is None or self._pair.role.is_forced:
            return
        counters = windows.counters
        devices = self._export(self._page(chain(counters, windows.devices)))
        content = msgspec.json.encode(
            [
                (tag.saved.told, tag.saved.state if tag.saved.tag in counters.get(device, ()) else None)
                for device, tags in devices.items()
                for tag in tags
            ]
        )
        if content != self._committed or not only_changes:
            while len(value := self._encode(devices)) > VALUE_BYTES_MAX:
                devices = dict(list(devices.items())[: len(devices) // 2])
            await self._pair.role.commit([Put(_KEY, value)])
            self._committed = content
        self._due_ns = self._clock.monotonic_ns() + CHECKPOINT_NS
