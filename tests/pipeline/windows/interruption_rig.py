"""Runs the same readings through a site with and without a reload, a restart or a takeover."""

from __future__ import annotations

import random
from typing import Any

import msgspec

from gateway.pipeline.flow.calculated.snapshot import Cause, StateSnapshot, Total, by_identity
from gateway.pipeline.windows.held_results import HeldResults
from gateway.pipeline.windows.paired import PairedWindows
from gateway.pipeline.windows.partner_state import Provenance
from gateway.pipeline.windows.past_state import Past
from gateway.pipeline.windows.snapshot import SharedTag
from tests.pipeline.windows.span_rig import METERS, CommittingSite, SpanSite

SECONDS = 100


def readings(seed: int) -> list[dict[str, Any]]:
    """Return a scan of one meter for each second."""
    rng, energy, scans = random.Random(seed), 50_000, []
    for second in range(SECONDS):
        energy += rng.randrange(1, 9)
        scans.append({"load": rng.randrange(10, 90), "energy": energy, "running": second % 13 > 4})
    return scans


class PairMember(SpanSite):
    """A site whose windows can follow those of another."""

    is_standby = False

    def engine(self, *args, **options):
        windows = PairedWindows(*args, **options)
        windows.held = HeldResults(lambda: self.is_standby)
        return windows

    def follow(self, active: PairMember) -> None:
        """Continue from all that the active gateway sends."""
        now_ns = self.clock.now_ns
        totals = _sent(list(active.hub.derived.snapshot(Cause.TAKEOVER).totals.values()), list[Total])
        at_once = [msgspec.structs.replace(total, age_ns=None) for total in totals]  # as in the first round
        for each in (at_once, totals):
            self.hub.derived.resume(StateSnapshot(by_identity(each)), Cause.TAKEOVER)
        self.hub.on_deadline(now_ns)
        for device in active.windows.devices:
            tags = _sent(active.windows.export(device, now_ns), list[SharedTag])
            for batch in self.windows.follow(device, tags, Provenance.SNAPSHOT, now_ns):
                self.hub.put(batch)
        gaps = [tag for tag in self.windows.with_past if self.windows.lacks_past(tag)]
        self.windows.follow_past(_sent(active.windows.export_past(gaps, now_ns), dict[str, Past]), now_ns)
        self.hub.arm()

    def take_over(self) -> None:
        self.is_standby = False
        self.windows.make_due()
        self.hub.on_deadline(self.clock.now_ns)


def _sent(message, kind):
    return msgspec.json.decode(msgspec.json.encode(message), type=kind)


class Run:
    """What a site shows for its tags after each scan. An `event` happens half a second after scan `at`.

    The standby of a `takeover` has read the meter for three scans. That of a `cold takeover` has read
    nothing, as on a serial line.
    """

    def __init__(self, directory, tags, scans, event=None, at=None):
        site = self.site = (PairMember if event and "takeover" in event else SpanSite)(directory, tags)
        self.shown: list[dict[str, tuple[Any, int]]] = []
        self.alarm_changes = site.alarm_changes
        sites = [site]
        for second, scan in enumerate(scans):
            if isinstance(site, PairMember) and second == at - 2:
                standby = PairMember(directory, tags)
                standby.is_standby, standby.alarm_changes = True, []
                standby.start(second)
                sites.append(standby)
            for each in sites:
                each.wait_until(second + 0.25)
                if each is self.site or event == "takeover":
                    each.read(METERS[0], scan)
                each.wait_until(second + 0.75)
            if second == at:
                if event == "restart":
                    site.restart()
                elif event == "reload":
                    site.reload(tags | {"a/new-tag": 'at: "hr:20", type: uint16'})
                else:
                    standby.follow(site)
                    standby.alarm_changes = self.alarm_changes
                    standby.take_over()
                    self.site, sites = standby, [standby]
            self.shown.append({name: self.site.current(name) for name in tags})


class Kill:
    """The results before and after a kill, which comes 0.75 s after scan `at` and 14 s after a save.

    A peak of the previous span arrives 3 s into each span of 20 s.
    """

    def __init__(self, directory, tags, at, *, commits, off_s=1):
        site = (CommittingSite if commits else SpanSite)(directory, tags)
        for second, scan in enumerate(readings(0)[: at + off_s + 15]):
            if at < second <= at + off_s:
                continue
            site.wait_until(second + 0.25)
            site.read(METERS[0], scan)
            if second % 20 == 3:
                site.late_peak(METERS[0], second - 5, 100 + second)
            site.wait_until(second + 0.75)
            if second == at - 14:
                file = site.saved()
                site.windows.take_unsaved()
            if second == at:
                self.before, site.stopped_ns = site.results(), site.clock.wall_ns()
                site.forget_results()
                site.start(site.now_s + off_s, [*file, *site.windows.take_unsaved()])
        self.after = site.results()
