"""Whether a gateway is as healthy as before a switch, judged from looks at it. Pure."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Sequence
from typing import Final

import msgspec

PATIENCE_S_MIN: Final = 90.0  # to become healthy after a switch
PATIENCE_S_MAX: Final = 300.0  # systemd allows a start no more
LAPSES_S_MIN: Final = 30.0  # in all, once it was healthy
QUIET_S_MAX: Final = 30.0  # without an acknowledgement while values change, of an uplink that was busy
_NAMED_MAX: Final = 3


class UplinkLook(msgspec.Struct, frozen=True, kw_only=True):
    """One uplink at one moment."""

    trouble: str = ""  # why it is not connected
    acknowledged: int = 0  # messages with values or documents so far
    is_sending: bool = False  # some were acknowledged within the last seconds
    backlog: int = 0


class GatewaySnapshot(msgspec.Struct, frozen=True, kw_only=True):
    """A gateway that answers, at one moment."""

    pid: int
    started: str  # with `pid` it tells one run from the next
    configuration: str  # its version
    tags: frozenset[str] = frozenset()
    good: frozenset[str] = frozenset()
    has_changes: bool = False  # values changed within the last seconds
    uplinks: dict[str, UplinkLook] = {}
    illness: str = ""  # why `/healthz` says no
    cluster_trouble: str | None = None  # which members are away; None where it is no member

    @property
    def run(self) -> str:
        """Another one after each start."""
        return f"{self.pid} {self.started}"


class Baseline(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What worked before the switch. That of a gateway that did not run is empty."""

    run: str = ""
    good: frozenset[str] = frozenset()
    not_good: frozenset[str] = frozenset()
    uplinks: frozenset[str] = frozenset()
    delivering: frozenset[str] = frozenset()  # of `uplinks`: connected, and something was acknowledged
    busy: frozenset[str] = frozenset()  # of those: within the last seconds
    is_well: bool = False
    has_cluster: bool = False  # with all its members

    @classmethod
    def of(cls, look: GatewaySnapshot | None) -> Baseline:
        """From the last look before the switch."""
        if look is None:
            return cls()
        delivering = {name for name, one in look.uplinks.items() if not one.trouble and one.acknowledged}
        return cls(
            run=look.run,
            good=look.good,
            not_good=look.tags - look.good,
            uplinks=frozenset(look.uplinks),
            delivering=frozenset(delivering),
            busy=frozenset(name for name in delivering if look.uplinks[name].is_sending),
            is_well=not look.illness,
            has_cluster=look.cluster_trouble == "",
        )


class Verdict(msgspec.Struct, frozen=True):
    """The end of a watch. Without a fault the gateway was healthy."""

    fault: str = ""
    may_be_outside: bool = False  # a device or a broker may be the cause, and not the gateway


class Watch:
    """Adds up for how long a gateway is healthy. Times are seconds of running time."""

    def __init__(self, baseline: Baseline, *, healthy_s: float, patience_s: float, now_s: float) -> None:
        """`healthy_s`: for so long it must be healthy. `patience_s`: within so long it must begin to be."""
        self._baseline: Final = baseline
        self._lapses_s_max: Final = max(LAPSES_S_MIN, healthy_s / 10)
        self._healthy_left_s = healthy_s
        self._unhealthy_left_s = patience_s
        self._looked_s = now_s
        self._served_s = math.inf  # when it had been healthy for long enough
        self._has_been_healthy = False
        self._was_healthy = False  # at the last look
        self._run = ""  # in which the version was first seen
        self._acknowledged: Final[dict[str, int]] = {}
        self._acknowledged_s: Final[dict[str, float]] = {}  # when that last rose

    def see(self, now_s: float, look: GatewaySnapshot | None, absence: str = "") -> Verdict | None:
        """None: it goes on. `look`: None where the version does not run; `absence` says why."""
        passed_s, self._looked_s = now_s - self._looked_s, now_s
        if look is None:
            verdict = Verdict(absence)
        elif self._run not in {"", look.run}:
            return Verdict("the gateway ended and was started again")
        else:
            self._run = look.run
            self._note_acknowledgements(now_s, look)
            verdict = Verdict("; ".join(self._faults(now_s, look)), may_be_outside=True)
        was_healthy, self._was_healthy = self._was_healthy, not verdict.fault
        if verdict.fault:
            self._unhealthy_left_s -= passed_s
            return verdict if self._unhealthy_left_s <= 0 else None
        if not self._has_been_healthy:
            self._has_been_healthy, self._unhealthy_left_s = True, self._lapses_s_max
        if was_healthy:
            self._healthy_left_s -= passed_s
        if self._healthy_left_s > 0 or look is None:
            return None
        self._served_s = min(self._served_s, now_s)  # what was acknowledged earlier may have been a backlog
        uplinks = _uplinks_to_judge(self._baseline, look.uplinks)
        is_awaited = any(
            was_busy and self._is_quiet(name, look, self._served_s) for name, was_busy in uplinks
        )
        return None if is_awaited else Verdict()

    def _is_quiet(self, uplink: str, look: GatewaySnapshot, since_s: float) -> bool:
        """It has something to deliver, and nothing was acknowledged since then."""
        has_work = look.has_changes or look.uplinks[uplink].backlog > 0
        return has_work and self._acknowledged_s.get(uplink, -math.inf) < since_s

    def _note_acknowledgements(self, now_s: float, look: GatewaySnapshot) -> None:
        for name, uplink in look.uplinks.items():
            if uplink.acknowledged > self._acknowledged.get(name, uplink.acknowledged):
                self._acknowledged_s[name] = now_s
            self._acknowledged[name] = uplink.acknowledged

    def _faults(self, now_s: float, look: GatewaySnapshot) -> Iterator[str]:
        before = self._baseline
        if fault := _lost_tags(before, look):
            yield fault
        for name, was_busy in _uplinks_to_judge(before, look.uplinks):
            uplink = look.uplinks[name]
            is_stuck = was_busy and self._is_quiet(name, look, now_s - QUIET_S_MAX)
            is_new_run = look.run != before.run  # each start sends all values once
            if uplink.trouble:
                yield f"uplink {name} is not connected: {uplink.trouble}"
            elif is_stuck or (is_new_run and not uplink.acknowledged):
                yield f"uplink {name} delivers no values"
        if before.is_well and look.illness:
            yield look.illness
        if before.has_cluster and look.cluster_trouble:
            yield look.cluster_trouble


def patience_for(watch_s: float) -> float:
    """How long a gateway may take to become healthy after a switch."""
    return min(max(watch_s / 2, PATIENCE_S_MIN), PATIENCE_S_MAX)


def _lost_tags(before: Baseline, look: GatewaySnapshot) -> str:
    """Only tags that are there before and after count: new ones hide no loss, and removed ones are none."""
    wanted = before.good & look.tags
    found = len(look.good & before.good) + len(look.good & before.not_good)
    if found < len(wanted):
        lost = _some(sorted(wanted - look.good))
        return f"{found:,} tags are good, {len(wanted):,} were before; not good: {lost}"
    if before.good and look.tags and not look.good:
        return f"no tag is good, {len(before.good):,} were before"
    return ""


def _uplinks_to_judge(before: Baseline, now: Collection[str]) -> Iterator[tuple[str, bool]]:
    """Each with whether it was busy. New uplinks stand in for one that is gone: it may have another name."""
    gone = before.delivering.difference(now)
    for name in sorted(now):
        if name in before.delivering:
            yield name, name in before.busy
        elif gone and name not in before.uplinks:
            yield name, gone <= before.busy


def _some(names: Sequence[str]) -> str:
    more = len(names) - _NAMED_MAX
    return ", ".join(names[:_NAMED_MAX]) + (f" and {more:,} more" if more > 0 else "")
