"""Keeps waiting values from appearing under a name that now belongs to another tag.

The journal has only names, so each change that finds a backlog stores what the changed devices were before.
"""

from __future__ import annotations

import logging
import threading
import zlib
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.config.resolve.outlines import encoded_outline, outline_of
from gateway.config.site import Site
from gateway.core.batch import Batch
from gateway.core.changes.outline import DeviceOutline, Outline, Succession
from gateway.core.changes.stepwise_succession import StepwiseSuccession
from gateway.core.changes.undoing import as_restored, follow_version
from gateway.core.errors import StorageError
from gateway.core.point import Layout
from gateway.core.samples import UNSTORED_SEQ_MIN
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.record import Position
from gateway.disk.state_file import StateFile, as_json
from gateway.pipeline.flow.outboxes.renamed_layout import as_recorded, renamed_layout

_log = logging.getLogger("gateway.rules")

_VERSION: Final = 1


class _Period(msgspec.Struct, frozen=True):
    """An earlier configuration, as its difference from the next one."""

    until: Position  # of its last record
    changed: Outline  # all links, and the devices that the next one changed or removed
    added: list[str]  # the devices that the next one added
    is_inferred: bool = False  # from the `uid` keys of the next one; valid only for records without any
    is_undone: bool = False  # the next one is a configuration that was active before this one


class _Contents(msgspec.Struct, frozen=True):
    version: int
    config_version: str
    outline: bytes  # compressed; decoded only if the configuration has changed while the gateway was stopped
    periods: list[_Period]
    trail: list[str] = []  # for `follow_version`


class EarlierTags:
    """The configurations under which the waiting records were accepted."""

    def __init__(self, file: AtomicFile, worker: Worker) -> None:
        """Read the file. Blocks."""
        self._file: Final = StateFile(
            file,
            as_json(_Contents),
            consequence="a restart may send waiting values of renamed tags under wrong names",
        )
        self._worker: Final = worker
        self._site: Site | None = None
        self._stored: _Contents | None = None  # until the first configuration is applied
        self._successions: Final[dict[int, Succession]] = {}
        self._layouts: Final[dict[tuple[int, Layout, frozenset[str] | None], Layout]] = {}
        self._saves = 0
        self._writing: Final = threading.Lock()
        try:
            self._stored = self._file.load()
        except StorageError as error:
            _log.error("cannot read which tags were renamed", extra={"reason": str(error)})
        self._periods = [] if self._stored is None else self._stored.periods
        self._trail: Final = (
            [] if self._stored is None else self._stored.trail or [self._stored.config_version]
        )
        self._is_used = self._stored is not None

    def __bool__(self) -> bool:
        return bool(self._periods)

    def set_site(self, site: Site, end: Position, *, has_backlog: bool) -> None:
        """Apply a configuration. The records up to `end` are those of earlier ones."""
        before, stored = self._site, self._stored
        self._site, self._stored = site, None
        self._is_used |= bool(site.publish)
        is_undone = follow_version(self._trail, site.version)
        if stored is not None:
            for index, period in enumerate(self._periods):
                if period.until[1] >= UNSTORED_SEQ_MIN:  # a run on a failed disk may have had higher numbers
                    self._periods[index] = msgspec.structs.replace(period, until=min(period.until, end))
            if stored.config_version == site.version:
                return
            old, new = msgspec.msgpack.decode(zlib.decompress(stored.outline), type=Outline), outline_of(site)
            self._add_period(old, new, end, is_undone=is_undone)
        elif not (self._is_used or has_backlog or self._periods):
            return
        elif before is None:  # a release without `uid` may have left records
            old = new = outline_of(site, [name for name, device in site.devices.items() if device.uids])
            self._add_period(_before_renames(new), new, end, is_inferred=True)
        else:
            links = _changed_links(outline_of(before, ()), outline_of(site, ()))
            names = [
                name
                for name, device in {**site.devices, **before.devices}.items()
                if before.devices.get(name) is not site.devices.get(name) or device.link in links
            ]
            old, new = outline_of(before, names), outline_of(site, names)
            if has_backlog or self._periods:
                self._add_period(old, new, end, is_undone=is_undone)
        # With the previous file, the next start would take the new records for those of the old names.
        self._save(at_once=not _keeps_addresses(old, new))

    def prune(self, has_records: Callable[[Position], bool]) -> bool:
        """Forget the configurations without records, and return whether there were any."""
        periods = [period for period in self._periods if has_records(period.until)]
        is_due = len(periods) < len(self._periods)
        if is_due:
            self._periods = periods
            self._save()
        return is_due

    def rename(self, batch: Batch, *, followed: frozenset[str] | None) -> Batch:
        """Return a record with the names under which to deliver it. See `renamed_layout`."""
        position = batch.epoch, batch.seq
        if not self._periods or position > self._periods[-1].until or batch.layout.is_inner:
            return batch
        index = next(index for index, period in enumerate(self._periods) if position <= period.until)
        batch = as_recorded(batch)
        if self._periods[index].is_inferred and batch.layout.uids:
            index += 1
            if index == len(self._periods):
                return batch
        key = index, batch.layout, followed
        if (layout := self._layouts.get(key)) is None:
            succession = self._succession(index)
            layout = self._layouts[key] = renamed_layout(batch.layout, succession, followed)
        return batch if layout is batch.layout else msgspec.structs.replace(batch, layout=layout)

    def _succession(self, index: int) -> Succession:
        """Compare a period with today, for the devices that have changed since."""
        assert self._site is not None
        periods = self._periods[index:]
        if index not in self._successions:
            names = [name for period in periods for name in (*period.changed.devices, *period.added)]
            outlines = [outline_of(self._site, dict.fromkeys(names))]
            for period in reversed(periods):
                devices = outlines[-1].devices | period.changed.devices
                for name in period.added:
                    devices.pop(name, None)
                if period.is_undone:
                    outlines[-1] = as_restored(outlines[-1])
                outlines.append(Outline(links=period.changed.links, devices=devices))
            self._successions[index] = StepwiseSuccession(outlines[::-1])
        return self._successions[index]

    def _add_period(
        self,
        old: Outline,
        new: Outline,
        until: Position,
        *,
        is_inferred: bool = False,
        is_undone: bool = False,
    ) -> None:
        links = _changed_links(old, new)
        changed = {
            name: device
            for name, device in old.devices.items()
            if device != new.devices.get(name) or device.link in links
        }
        added = [name for name in new.devices if name not in old.devices]
        if changed or added:
            self._periods.append(
                _Period(until, Outline(links=old.links, devices=changed), added, is_inferred, is_undone)
            )

    def _save(self, *, at_once: bool = False) -> None:
        assert self._site is not None
        self._successions.clear()
        self._layouts.clear()
        self._saves += 1
        write = partial(self._write, self._site, tuple(self._periods), list(self._trail), self._saves)
        if self._is_used and at_once:
            write()
        elif self._is_used:
            self._worker.run_soon(write)

    def _write(self, site: Site, periods: Iterable[_Period], trail: list[str], number: int) -> None:
        outline = zlib.compress(encoded_outline(site), 1)
        contents = _Contents(_VERSION, site.version, outline, list(periods), trail)
        with self._writing:
            if number == self._saves:  # otherwise a later save replaces it, or already has
                self._file.save(contents)


def _before_renames(outline: Outline) -> Outline:
    """Return an outline in which identities are names. A name that is no identity was a removed entry."""
    replace = msgspec.structs.replace
    devices = dict.fromkeys(outline.devices, DeviceOutline("", "", "", {}))
    for name, device in outline.devices.items():
        renamed = {tag: item for tag, item in device.tags.items() if item.uid}
        tags = device.tags | {tag: replace(item, uid="", address="") for tag, item in renamed.items()}
        tags |= {item.uid: replace(item, uid="") for item in renamed.values()}
        devices[device.uid or name] = replace(device, uid="", tags=tags)
    return Outline(links=outline.links, devices=devices)


def _keeps_addresses(old: Outline, new: Outline) -> bool:
    """Return whether each name of `old` still has its identity and address."""
    links = _changed_links(old, new)
    for name, device in old.devices.items():
        now = new.devices.get(name)
        if now is None or device.link in links:
            return False
        if (device.uid, device.link, device.station) != (now.uid, now.link, now.station):
            return False
        if device.tags != now.tags and not _addresses(device) <= _addresses(now):
            return False
    return True


def _addresses(device: DeviceOutline) -> set[tuple[str, str, str]]:
    return {(name, tag.uid, tag.followed) for name, tag in device.tags.items()}


def _changed_links(old: Outline, new: Outline) -> set[str]:
    return {link.name for link in set(old.links).difference(new.links)}
