"""Carries the timestamps that an uplink has written across its restart, so that it replaces no value."""

from __future__ import annotations

import logging
from collections.abc import Container
from functools import partial
from typing import Final

import msgspec

from gateway.core.errors import StorageError
from gateway.core.pair.duty import Duty
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.state_directory import WRITTEN_TIMES
from gateway.disk.state_file import StateFile, as_json
from gateway.pipeline.flow.uplink import UplinkPorts
from gateway.uplink.influx.current_values import Heartbeat, Heartbeats, TagHeartbeats
from gateway.uplink.influx.distinct_times import DistinctTimes, UsedTimes
from gateway.uplink.influx.other_writers import Gap

_log = logging.getLogger("gateway.uplink")


class _Contents(msgspec.Struct, frozen=True):
    version: int = 1
    times: list[tuple[tuple[str, str, str], UsedTimes]] = []
    heartbeats: list[tuple[tuple[str, str], dict[str, Heartbeat]]] = []
    is_outdated: bool = False  # events with coarse times were written that `times` lacks
    epoch: int = 0  # of the run that wrote them
    gap: Gap | None = None  # see `OtherWriters`, also for the next two
    bounds_ns: list[tuple[tuple[str, str, str], int]] = []
    leads_ns: list[tuple[tuple[str, str], int]] = []
    repeating: list[str] = []  # see `DistinctTimes.repeating_devices`
    later_heartbeats: list[str] = []  # the streams whose heartbeats were written later


class TimesFile:
    """The times as they were after the last stored batch, since later records are encoded again.

    Only the gateway's stop writes them. A write for each batch would wear out a memory card.
    """

    def __init__(self, uplink: str, ports: UplinkPorts) -> None:
        self._uplink: Final = uplink
        self._file: Final = StateFile(
            AtomicFile(ports.filesystem, ports.state / WRITTEN_TIMES / (ports.key or uplink)),
            as_json(_Contents),
            consequence="a value may replace one with the same timestamp after a restart",
            empty=_Contents(),
        )
        self._ports: Final = ports
        self._is_restored = False
        self._has_earlier_times = False  # `mark_outdated` overwrites them
        self._marked: object = None
        self._stored: tuple[DistinctTimes, TagHeartbeats] | None = None

    async def restore(self, times: DistinctTimes, heartbeats: Heartbeats, streams: Container[str]) -> None:
        """Load the times of the streams that still exist, on the first call."""
        if self._is_restored:
            return
        loaded = None
        try:
            loaded = await self._ports.run_in_thread(self._file.load)
        except StorageError as error:
            _log.error("cannot read the written times", extra={"uplink": self._uplink, "reason": str(error)})
        contents = loaded or _Contents()
        times.resume({key: used for key, used in contents.times if key[0] in streams})
        heartbeats.resume({key: tags for key, tags in contents.heartbeats if key[0] in streams})
        heartbeats.unknown.update(stream for stream in contents.later_heartbeats if stream in streams)
        times.repeating_devices.update(contents.repeating)
        times.others.gap = contents.gap
        times.others.bounds_ns.update(item for item in contents.bounds_ns if item[0][0] in streams)
        times.others.leads_ns.update(item for item in contents.leads_ns if item[0][0] in streams)
        if contents.is_outdated:
            epoch, seq = self._ports.position()
            times.others.on_crash((epoch, seq + 1 if epoch == contents.epoch else 0))
        self._has_earlier_times = contents.is_outdated or bool(contents.times)
        self._is_restored = True

    def follow_role(self, times: DistinctTimes) -> None:
        """Pass on the gateway's role in a pair. Call it before each record, and while there are none."""
        gate, gap = self._ports.gate, times.others.gap
        role = None if gate is None else (self._ports.position()[0], gate.term, gate.duty is Duty.ACTIVE)
        if role != (None if gap is None else gap.role):
            times.on_role(role, self._ports.clock.wall_ns())

    async def mark_outdated(self, times: DistinctTimes, heartbeats: Heartbeats) -> None:
        """Let the next run know what it lacks if this one crashes. Call it before lines are sent."""
        leads_ns = list(times.others.leads_ns.items())
        marked = times.has_coarse_times, len(times.repeating_devices), len(heartbeats.streams), leads_ns
        if marked != self._marked and (times.has_coarse_times or heartbeats.streams):
            contents = _Contents(
                is_outdated=times.has_coarse_times or self._has_earlier_times,
                epoch=self._ports.position()[0],
                gap=times.others.gap,
                leads_ns=leads_ns,
                repeating=sorted(times.repeating_devices),
                later_heartbeats=sorted(heartbeats.streams | heartbeats.unknown),
            )
            await self._ports.run_in_thread(partial(self._file.save, contents))
            self._marked = marked

    def note_stored(self, times: DistinctTimes, heartbeats: Heartbeats) -> None:
        """Record that the server has stored every record that these have seen."""
        self._stored = times.copy(), heartbeats.snapshot()

    def stage(self) -> None:
        """Pass the last such state to the next uplink, or to the gateway's stop."""
        if self._stored is not None:
            (times, heartbeats), self._stored = self._stored, None
            texts = [
                (key, used if isinstance(used.content, str) else used._replace(content=repr(used.content)))
                for key, used in times.snapshot().items()
            ]
            self._file.stage(
                _Contents(
                    times=texts,
                    heartbeats=list(heartbeats.items()),
                    gap=times.others.gap,
                    bounds_ns=list(times.others.bounds_ns.items()),
                    leads_ns=list(times.others.leads_ns.items()),
                    repeating=sorted(times.repeating_devices),
                )
            )
