"""Windows and totals count everything once, and keep what they have counted (docs/connect/windows.md).

The meter's energy rises by 1 a second, so each figure is a number of seconds.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from itertools import combinations, pairwise

from tests.simulation.gateway.oracle.timeline import Timeline, Violation
from tests.simulation.gateway.oracle.transit import is_working, messages

FIRST_COUNT, POWER, SPAN_S = 1000, 3600, 20
RUNNING = ("today", "month", "lifetime")
ROUNDING = 2.1  # a scan at each end
UPDATE_S = 11
SAVE_S = 62
FRESH_S = 13  # three scans and 10 s
SAME_DAY_S = 7 * 3600  # stories start at 08:00, or just before midnight


def _shown(timeline: Timeline, tag: str) -> list[tuple[float, float, str]]:
    rows = [(note.at_s, *note.data[tag]) for note in timeline.trace.noted("figures") if tag in note.data]
    return [row for row in rows if not row[2].startswith("bad")]


def figures_are_true(timeline: Timeline) -> Iterator[Violation]:
    """No figure exceeds what has happened, and one that misses a part of its span is not good."""
    for tag in (*RUNNING, "span", "level", "added"):
        for at_s, value, quality in _shown(timeline, tag):
            if tag in {"level", "added"}:
                is_true = math.isclose(value, POWER)
            elif tag == "span" and quality == "good":
                is_true = abs(value - SPAN_S) <= ROUNDING + _held_s(timeline, at_s)
            else:
                most = at_s if tag in {"today", "span"} else timeline.running_s(0, at_s)
                may_be_good = tag == "lifetime" or _has_shown_midnight(timeline, at_s)
                is_true = 0 <= value <= most + ROUNDING and (may_be_good or quality != "good")
            if not is_true:
                yield Violation(f"wrong figure: {tag}", f"{value}, {quality} at {at_s:.1f} s")


def _has_shown_midnight(timeline: Timeline, at_s: float) -> bool:
    return at_s + max(clock.offset_s for clock in timeline.clocks(0, at_s)) >= timeline.trace.midnight_s


def figures_start_at_midnight(timeline: Timeline) -> Iterator[Violation]:
    """While the clock has always been right, a new day or month has nothing of the previous one."""
    midnight_s = timeline.trace.midnight_s
    reads = [note.at_s for note in timeline.trace.noted("read", "meter") if note.at_s < midnight_s]
    for tag in ("today", "month"):
        for at_s, value, quality in _shown(timeline, tag):
            if at_s < midnight_s + UPDATE_S or any(clock.offset_s for clock in timeline.clocks(0, at_s)):
                continue
            if not is_working(timeline, ("meter",), at_s - UPDATE_S, at_s):
                continue
            # A counter's increase since its last saved reading belongs to the span in which it is read again.
            known = (
                s
                for s in reversed(reads)
                if _is_saved(timeline, s, at_s) and not timeline.faults("meter", s, s + 1)
            )
            from_s = next(known, 0) if tag == "today" else midnight_s
            least = at_s - midnight_s - UPDATE_S if quality == "good" else 0
            if not least - ROUNDING <= value <= at_s - from_s + ROUNDING:
                yield Violation(f"wrong figure after midnight: {tag}", f"{value}, {quality} at {at_s:.1f} s")


def _held_s(timeline: Timeline, to_s: float) -> float:
    """Return the longest time for which a reading was current beyond its scan, without becoming stale."""
    times = [note.at_s for note in timeline.trace.noted("read", "meter") if note.at_s < to_s]
    return min(FRESH_S, max(later - earlier for earlier, later in pairwise([*times, to_s]))) - 1


def running_figures_continue(timeline: Timeline) -> Iterator[Violation]:
    """A running figure keeps its value across restarts, reloads and clock steps, and goes on counting."""
    for tag in RUNNING:
        for (from_s, before, _), (to_s, after, _) in combinations(_shown(timeline, tag), 2):
            least = before
            if is_working(timeline, ("meter",), from_s, to_s):
                steps = len(timeline.clocks(from_s, to_s))
                least += max(0, to_s - from_s - UPDATE_S - ROUNDING * steps)
            if (
                after < least - ROUNDING
                and _is_saved(timeline, from_s, to_s)
                and (tag == "lifetime" or _is_same_span(timeline, from_s, to_s))
            ):
                detail = f"{before:.1f} at {from_s:.1f} s, {after:.1f} at {to_s:.1f} s"
                yield Violation(f"figure falls behind: {tag}", detail)


def _is_saved(timeline: Timeline, from_s: float, to_s: float) -> bool:
    """Return whether the state at `from_s` was saved before any restart up to `to_s`."""
    run = timeline.run_at(from_s)
    if to_s <= run.to_s or not (run.is_cut or timeline.faults("disk", run.to_s, run.exited_s)):
        return True
    return from_s + SAVE_S < run.to_s and not timeline.faults("disk", from_s, from_s + SAVE_S)


def _is_same_span(timeline: Timeline, from_s: float, to_s: float) -> bool:
    """Return whether each date of another day was only an unset clock, or was undone in the same run."""
    if _has_shown_midnight(timeline, to_s):
        is_new = from_s - UPDATE_S > timeline.trace.midnight_s
        is_updated = is_working(timeline, ("meter",), from_s - UPDATE_S, from_s)
        return is_new and is_updated and not any(clock.offset_s for clock in timeline.clocks(0, to_s))
    for index, (clock, following) in enumerate(pairwise(timeline.trace.clock)):
        if abs(clock.offset_s) < SAME_DAY_S or clock.at_s > to_s:
            continue
        if clock.offset_s > 0 and not following.is_synchronised:
            # The figure has values of that later day until a synchronised clock ends its span.
            later = timeline.trace.clock[index + 1 :]
            if from_s - UPDATE_S <= next((c.at_s for c in later if c.is_synchronised), math.inf) <= to_s:
                return False
        run = timeline.run_at(following.at_s)
        if run.exited_s > following.at_s and following.at_s + UPDATE_S < from_s:
            continue
        is_undone = abs(following.offset_s) < SAME_DAY_S and run.from_s <= clock.at_s
        is_unset = clock.offset_s < 0 and not clock.is_synchronised
        # A synchronisation does not show on which day an earlier boot without a clock ran.
        follows_unset = index > 0 and timeline.trace.clock[index - 1].offset_s < -SAME_DAY_S
        ends_undated = follows_unset and clock.at_s <= run.from_s and following.at_s <= to_s
        if is_unset and ((is_undone and not ends_undated) or _is_day_saved(timeline, clock.at_s)):
            continue
        if not (is_undone and from_s <= clock.at_s and following.at_s + UPDATE_S < min(to_s, run.to_s)):
            return False
    return True


def _is_day_saved(timeline: Timeline, at_s: float) -> bool:
    """Return whether a boot without a clock finds today's span. Otherwise it begins one in 1970."""
    is_saved = False
    for run in timeline.trace.runs:
        if run.exited_s <= at_s:
            is_today = all(abs(c.offset_s) < SAME_DAY_S for c in timeline.clocks(run.from_s, run.to_s - 1e-6))
            is_saved = is_today and (is_saved or _is_saved(timeline, run.from_s, math.inf))
    return is_saved


def delivered_totals_never_go_back(timeline: Timeline) -> Iterator[Violation]:
    """A total that a receiver has is a lower bound for all later ones, and no total counts anything twice."""
    rates: dict[str, float] = {"lifetime": 1, "used": 1, "spans": 1, "starts": 0.5}
    if _is_same_span(timeline, 0, timeline.trace.healed_s + SAVE_S):
        rates |= {"today": 1, "day-spans": 1, "day-peak": 1, "day-starts": 0.5}
    for tag, per_s in rates.items():
        rows = sorted(
            (row["e"], row["n"], row["v"], at_s) for at_s, row in messages(timeline, f"total/{tag}")
        )
        known = [(value, at_s) for _, _, value, at_s in rows if value is not None]
        for (before, _), (after, at_s) in pairwise(known):
            if not before <= after <= at_s * per_s + ROUNDING:
                yield Violation(f"delivered total jumps: {tag}", f"from {before} to {after} at {at_s:.1f} s")


def figures_recover(timeline: Timeline) -> Iterator[Violation]:
    """After the last repair, each figure has a value."""
    for note in timeline.trace.noted("figures")[-1:]:
        for tag, (_, quality) in note.data.items():
            if quality.startswith("bad"):
                yield Violation(f"no figure after the repair: {tag}", quality)


LAWS = (
    figures_are_true,
    figures_start_at_midnight,
    running_figures_continue,
    delivered_totals_never_go_back,
    figures_recover,
)
