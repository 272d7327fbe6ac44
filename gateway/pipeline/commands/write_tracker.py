"""Reads each written tag until the device shows the write, and marks earlier readings as outdated.

The reads are combined, so that a burst of commands costs a device few requests.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from typing import Final, TypeAlias

from gateway.config.site import Site
from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.command import Command, CommandResult, Operation, Outcome
from gateway.core.contracts.shared_writes import SharedWriteTarget
from gateway.core.point import Value
from gateway.core.ports import CommandTarget
from gateway.core.snapshot import LatestReading, Snapshot
from gateway.core.values.conversion import is_current
from gateway.core.values.written_values import is_same_value
from gateway.pipeline.commands.checks import HEARTBEAT_ISSUER
from gateway.pipeline.flow.values.image import Image

_PAUSE_SHARE_MAX: Final = 0.25  # of `within`: the pauses between reads double up to this

_Key: TypeAlias = tuple[str, str]  # device and tag

_log = logging.getLogger("gateway")

GATHER_S: Final = 0.02  # lets the response and the sender's next command go first
INTERVAL_S: Final = 0.1  # minimum time between two requests to a device


class _Write:
    """The last write to a tag that may have reached the device."""

    def __init__(
        self, command: Command, expected: Value, *, before: LatestReading | None, is_confirmed: bool
    ) -> None:
        self.key: Final = (command.device, command.tag)
        self.command_id: Final = command.id
        self.expected: Final = expected  # as encoded; None after a pulse or a step
        self.is_confirmed: Final = is_confirmed
        self.before: Final = before  # the reading when the write was sent
        self.at_response: LatestReading | None = None
        self.needs_change = False  # it undoes a write that has not shown yet, so the old value proves nothing
        self.is_shown = False  # by a reading from after it was sent
        self.changed_nothing = False  # the reading had its value before, and still had it after `within`
        self.ended: Final = asyncio.Event()
        self.timer: asyncio.TimerHandle | None = None
        self.snapshot: Snapshot | None = None


class WriteTracker:
    """Implements `WrittenValues`. Keeps one record for each written tag, and starts no tasks."""

    def __init__(
        self,
        *,
        image: Callable[[], Image],
        encode: Callable[[str, str, Value], Value],
        read_tags: Callable[[str, Collection[str]], None],
        on_ended: Callable[[str, str], None] = lambda _device, _tag: None,
    ) -> None:
        """`encode` is like `RoundingTarget.written_value`, and `read_tags` like `TagReader.read_tags`.

        `on_ended(device, tag)` is called soon after the device shows a write, or `within` ends.
        """
        self._on_ended: Final = on_ended
        self._image: Final = image
        self._encode: Final = encode
        self._reads: Final = ReadRequests(read_tags)
        self._site: Site | None = None
        self._sending: Final[set[_Key]] = set()  # the gatekeeper sends one command at a time to a tag
        self._writes: Final[dict[_Key, _Write]] = {}
        self._awaited: Counter[str] = Counter()  # by device
        self._watched: Final[dict[Snapshot, dict[_Key, _Write]]] = {}

    def set_site(self, site: Site) -> None:
        """Apply a configuration, whose image the hub must already have."""
        self._site = site
        for key, write in list(self._writes.items()):
            if self._within_ns(key) is None:
                self._end(self._writes.pop(key))
            elif not write.ended.is_set():
                self._unwatch(write)
                self._watch(write)

    def close(self) -> None:
        """Stop reading, because the links stop."""
        self._site = None
        for write in self._writes.values():
            self._end(write)

    async def send(
        self, route: CommandTarget, command: Command, on_sent: Callable[[], None]
    ) -> CommandResult:
        """Execute a command with the driver `route`. The result does not wait for the reads that follow."""
        if command.issuer == HEARTBEAT_ISSUER:  # reading each beat would double its load on the line
            return await route.execute(command, on_sent)
        with self._sending_all([command]) as results:
            results.append(await route.execute(command, on_sent))
        return results[0]

    async def send_combined(
        self, route: SharedWriteTarget, commands: Sequence[Command]
    ) -> Sequence[CommandResult]:
        """Like `send`, for commands that share one write."""
        with self._sending_all(commands) as results:
            results.extend(await route.execute_combined(commands))
        return results

    @contextmanager
    def _sending_all(self, commands: Sequence[Command]) -> Iterator[list[CommandResult]]:
        """Yield a list for the results. A command that has none at the end may have been sent."""
        keys = [(command.device, command.tag) for command in commands]
        before = [self._image().find(*key) for key in keys]
        results: list[CommandResult] = []
        self._sending.update(keys)
        try:
            yield results
        finally:
            self._sending.difference_update(keys)
            for index, command in enumerate(commands):
                outcome = results[index].outcome if index < len(results) else Outcome.UNKNOWN
                if not outcome.is_unexecuted:
                    self._track(command, outcome, before[index])

    # Implementation of `WrittenValues`

    def device_has(self, device: str, tag: str, value: Value) -> bool | None:
        """Return whether the device has `value`, as the driver would encode it; None if that is unknown."""
        reading = self._reading((device, tag))
        if reading is None or self.is_outdated(device, tag):
            return None
        encoded, write = self._encoded((device, tag), value), self._writes.get((device, tag))
        # The device may have rounded what it got. Any other value must be equal, or it would not be written.
        was_written = write is not None and write.is_confirmed and write.expected == encoded
        return is_same_value(reading.value, encoded, is_exact=not was_written)

    def is_outdated(self, device: str, tag: str) -> bool:
        """Return whether the tag's reading may be from before its last write."""
        if (device, tag) in self._sending:
            return True
        write = self._writes.get((device, tag))
        if write is None:
            return False
        self._check(write)  # the caller may be handling the very batch that shows the write
        if write.is_shown or write.changed_nothing:
            return False
        reading = self._reading(write.key)
        return not write.ended.is_set() or reading is None or not _is_newer(reading, write.at_response)

    def pending_value(self, device: str, tag: str) -> Value:
        """Return the encoded value of the last write if it was confirmed and the reading is outdated."""
        write = self._writes.get((device, tag))
        if write is None or not write.is_confirmed or write.key in self._sending:
            return None
        return write.expected if self.is_outdated(device, tag) else None

    async def wait_shown(self, device: str, tag: str, *, command_id: str = "") -> bool:
        """Wait until the device shows the last completed write or `within` ends; return whether it does."""
        write = self._writes.get((device, tag))
        if write is None or command_id not in {"", write.command_id}:
            return not command_id
        self._awaited[device] += 1
        try:
            await write.ended.wait()
        finally:
            self._awaited -= Counter([device])
        return write.is_shown

    def awaited_devices(self) -> set[str]:
        """Return the devices for whose next reading a caller of `wait_shown` waits."""
        return set(self._awaited)

    # Tracking

    def _track(self, command: Command, outcome: Outcome, before: LatestReading | None) -> None:
        key = (command.device, command.tag)
        within_ns = self._within_ns(key)
        if within_ns is None:  # removed by a reload
            return
        expected = self._encoded(key, command.value) if command.action.operation is Operation.SET else None
        write = _Write(command, expected, before=before, is_confirmed=outcome.is_confirmed)
        write.at_response = self._image().find(*key)
        previous = self._writes.get(key)
        if previous is not None and not previous.ended.is_set():
            was_shown = before is not None and is_same_value(before.value, expected)
            write.needs_change = was_shown and (previous.needs_change or previous.expected != expected)
            self._end(previous)
        self._writes[key] = write
        self._watch(write)
        within_s = (within_ns + (command.action.pulse_ns or 0)) / 1e9
        self._poll(write, within_s, INTERVAL_S, max(INTERVAL_S, within_s * _PAUSE_SHARE_MAX))
        self._check(write)

    def _poll(self, write: _Write, remaining_s: float, pause_s: float, pause_s_max: float) -> None:
        if remaining_s > 0:
            pause_s = min(pause_s, pause_s_max, remaining_s)
            write.timer = asyncio.get_running_loop().call_later(
                pause_s, self._poll, write, remaining_s - pause_s, 2 * pause_s, pause_s_max
            )
        else:  # a device that reports changes sends nothing if it had the value already
            reading = self._reading(write.key)
            if reading is not None and is_same_value(reading.value, write.expected):
                write.is_shown = _is_newer(reading, write.before)
                write.changed_nothing = not write.is_shown
            self._end(write)
        if not write.is_shown:
            self._reads.add(*write.key)

    def _check(self, write: _Write) -> None:
        reading = None if write.ended.is_set() else self._reading(write.key)
        if reading is None or not _is_newer(reading, write.before):
            return
        is_unchanged = write.before is not None and reading.value == write.before.value
        if not is_same_value(reading.value, write.expected, is_exact=is_unchanged):
            write.needs_change = False
        elif not write.needs_change:
            write.is_shown = True
            self._end(write)

    def _end(self, write: _Write) -> None:
        if write.timer is not None:
            write.timer.cancel()
        self._reads.discard(*write.key)
        self._unwatch(write)
        write.ended.set()
        if self._site is not None:  # later, because the hub may be processing the batch that shows the write
            asyncio.get_running_loop().call_soon(self._on_ended, *write.key)

    def _watch(self, write: _Write) -> None:
        image = self._image()
        if (position := image.place(*write.key)) is not None:
            snapshot = write.snapshot = image.snapshot(position[0])
            if snapshot not in self._watched:
                snapshot.watchers = (*snapshot.watchers, self._on_batch)
            self._watched.setdefault(snapshot, {})[write.key] = write

    def _unwatch(self, write: _Write) -> None:
        snapshot, write.snapshot = write.snapshot, None
        if snapshot is not None:
            del self._watched[snapshot][write.key]
            if not self._watched[snapshot]:
                del self._watched[snapshot]
                snapshot.watchers = tuple(
                    watcher for watcher in snapshot.watchers if watcher != self._on_batch
                )

    def _on_batch(self, batch: Batch) -> None:
        # The image has the batch only after its watchers have returned.
        asyncio.get_running_loop().call_soon(self._check_all, self._image().snapshot(batch.layout))

    def _check_all(self, snapshot: Snapshot) -> None:
        for write in list(self._watched.get(snapshot, {}).values()):
            self._check(write)

    def _reading(self, key: _Key) -> LatestReading | None:
        """Return the tag's reading, or None if it says nothing about the device."""
        reading = self._image().find(*key)
        if reading is None or not is_current(reading.quality) or reading.quality & q.SUBSTITUTED:
            return None
        return reading

    def _encoded(self, key: _Key, value: Value) -> Value:
        encoded = self._encode(*key, value)
        return value if encoded is None else encoded

    def _within_ns(self, key: _Key) -> int | None:
        device = None if self._site is None else self._site.devices.get(key[0])
        tag = None if device is None else device.tags.get(key[1])
        return None if tag is None or tag.model.write is None else tag.model.write.within_ns


def _is_newer(reading: LatestReading, earlier: LatestReading | None) -> bool:
    # Only `received_ns` is kept for each value of a scan that repeats some. It can step back with the clock.
    return earlier is None or (reading.received_ns, reading.value) != (earlier.received_ns, earlier.value)


class ReadRequests:
    """The tags that wait to be read, by device. Each tag is listed at most once."""

    def __init__(self, read_tags: Callable[[str, Collection[str]], None]) -> None:
        self._read_tags: Final = read_tags
        self._due: Final[dict[str, set[str]]] = {}  # a device is listed while its timer runs

    def add(self, device: str, tag: str) -> None:
        """Read a tag with the device's next request."""
        if device not in self._due:
            self._start_timer(device, GATHER_S)
        self._due[device].add(tag)

    def discard(self, device: str, tag: str) -> None:
        """Cancel the read of a tag, unless the driver already has the request."""
        if device in self._due:
            self._due[device].discard(tag)

    def _start_timer(self, device: str, delay_s: float) -> None:
        self._due[device] = set()
        asyncio.get_running_loop().call_later(delay_s, self._request, device)

    def _request(self, device: str) -> None:
        if tags := self._due.pop(device):
            self._start_timer(device, INTERVAL_S)
            try:
                self._read_tags(device, sorted(tags))
            except Exception:  # noqa: BLE001 - an error in one driver must not stop the gateway
                _log.exception("driver failed to read after a write", extra={"device": device})
