"""On generated sites, windows equal the reference model, however their input is packed.

Across an interruption, they equal it or are marked.
"""

from __future__ import annotations

from functools import cache, lru_cache

import pytest

from tests.pipeline.windows import window_model as model
from tests.pipeline.windows.generated_sites import ARGUMENTS, INTERRUPTED, SECONDS, Plant, play
from tests.pipeline.windows.window_model import S
from tests.support.seeds import seeds

PACKINGS = ["together", "instants", "rows"]
INTERRUPTIONS = ["reload", "restart", "kill", "takeover"]


class Expected:
    """The model's result for one window."""

    def __init__(self, plant, window, reports):
        self.window, self.readings = window, plant.readings(window.device, window.input)
        siblings = [each for each in plant.windows.values() if each.device == window.device]
        is_calculated = "*" in window.input
        slides = any(each.kind == "over" and ("*" in each.input) == is_calculated for each in siblings)
        self.reports = sorted([*range(0, SECONDS * S, S if slides else 10 * S), *reports])
        self.result, self.timeline = cache(self._result), cache(self._timeline)
        self.condition, _ = model.timeline(plant.readings(window.device, "running"))
        self.periods, self.has_older = model.periods(self.condition), plant.has_older

    def span(self, time_s):
        """Return the start and end of what a result with this timestamp describes."""
        at = round(time_s * S)
        if self.window.kind == "so far":
            return at // (30 * S) * 30 * S, round(time_s) * S
        if self.window.kind == "over":
            return at - 10 * S, at
        return at, self.periods.get(at) if self.window.kind == "while" else at + 10 * S

    def _timeline(self, count):
        return model.timeline(self.readings[:count], None if self.window.kind == "late" else self.reports)

    def _result(self, start, end, known_at):
        window = self.window
        shown, older = self.timeline(sum(each.arrived < known_at for each in self.readings))
        if window.kind == "over":
            shown = [model.Shown(each.value, each.since, each.since) for each in shown]
        argument = ARGUMENTS.get(window.function)
        value, is_exact = model.result(window.function, argument, shown, older, start, end)
        if window.kind == "over" and window.function == "delta":  # it does not bridge a gap
            is_exact = is_exact and model.is_known(shown, start, end)
        if window.kind == "while":
            is_exact = is_exact and model.is_known(self.condition, start - 1, end)
            value = value and is_exact if window.function == "stuck" else value
        if value is None or isinstance(value, bool):
            return value, is_exact
        return pytest.approx(value, abs=1e-2 if window.function in {"std", "slope"} else 1e-6), is_exact

    def spans(self):
        """Return the spans for which a result is due."""
        step, length = {"over": (1, 10), "so far": (10, 30)}.get(self.window.kind, (10, 10))
        ends = range(10 * S, SECONDS * S, step * S)
        if self.window.kind == "so far":
            return {((end - 1) // (length * S) * length * S, end) for end in ends}
        return set(
            self.periods.items() if self.window.kind == "while" else [(end - 10 * S, end) for end in ends]
        )

    def check(self, result, known_at, *, may_be_marked):
        start, end = self.span(result.time_s)
        if start == end or (result.quality and (may_be_marked or start <= 0)):
            return
        value, is_exact = self.result(start, end, max(end, known_at))
        if result.value is False and not (is_exact or result.quality):  # a stored event can show a change
            value, is_exact = model.result(
                "stuck", ARGUMENTS["stuck"], *model.timeline(self.readings), start, end
            )
        assert bool(result.quality) is not is_exact, f"{self.window}: {result}"
        is_estimate = not is_exact and (self.has_older or self.window.function in {"delta", "starts"})
        assert result.value == value or is_estimate, f"{self.window}: {result}"


expected_for = lru_cache(maxsize=100)(Expected)  # most runs of a plant have the same results


def check(plant, results, interruption=None):
    is_disturbed = interruption not in {None, "reload"}
    saved_s = plant.interrupted_s - plant.unsaved_s * (interruption == "kill")
    reports = (saved_s * S + INTERRUPTED,) if interruption else ()
    settled = (plant.interrupted_s + plant.off_s + 2) * S  # nothing is marked for ever
    for name, window in plant.windows.items():
        expected, last, seen = expected_for(plant, window, reports), {}, set()
        for result in results[name]:
            span = expected.span(result.time_s)
            if not (is_disturbed and result[:3] in seen):  # shown again
                known_at = round(result.published_s * S)
                expected.check(result, known_at, may_be_marked=is_disturbed and span[0] < settled)
            last[span] = result
            seen.add(result[:3])
        for span in expected.spans():
            # If its start was not seen, a period may continue one from before the interruption.
            is_seen = window.kind != "while" or model.is_known(expected.condition, span[0] - 1, span[0])
            if not is_disturbed or (span[0] >= settled and is_seen):
                final = last.get(span) or unchanged(window, results[name], span[1])
                expected.check(final, SECONDS * S if window.kind == "late" else 0, may_be_marked=False)


def unchanged(window, results, end):
    """Return the result that a tag still showed at `end`. Only a running figure is not published again."""
    assert window.kind in {"over", "so far"}, f"{window}: no result until {end}"
    time_s = end / S - (0.001 if window.kind == "so far" else 0)
    shown = [result for result in results if result.time_s <= time_s][-1]
    return shown._replace(time_s=time_s)


@seeds(3, of=40)
def test_windows_equal_the_model_for_every_packing(tmp_path, seed):
    plant = Plant(seed)
    for packing in PACKINGS:
        check(plant, play(tmp_path, plant, packing))


@seeds(8, of=120)
def test_windows_equal_the_model_or_are_marked_across_an_interruption(tmp_path, seed):
    plant, interruption = Plant(seed), INTERRUPTIONS[seed % len(INTERRUPTIONS)]
    check(plant, play(tmp_path, plant, plant.random.choice(PACKINGS), interruption), interruption)


@pytest.mark.parametrize("seed", [70_007, 910_128], ids=["from a history", "with equal values"])
def test_the_argument_of_a_window_gets_older_events(tmp_path, seed):
    plant = Plant(seed)
    check(plant, play(tmp_path, plant, "rows"))
