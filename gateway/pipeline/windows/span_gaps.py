"""Finds the part of a span before its tags' first values, and fills it from the history."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import partial

from gateway.pipeline.windows.missing import BackfillRequest, MissingTag, TagHistory
from gateway.pipeline.windows.packed_tags import RunningTags
from gateway.pipeline.windows.plan import WindowGroup


def find_gaps(
    plan: WindowGroup,
    running: RunningTags,
    *,
    start_ns: int,
    slides: int,
    fill: Callable[[range, Mapping[int, TagHistory]], None],
) -> Iterator[BackfillRequest]:
    """Yield a request for each new gap. `fill` receives the start times of its steps, and its history."""
    firsts = running.pop_new_columns()
    for (to_ns, unknown_from_ns), columns in firsts.items() if plan.condition is None else ():
        from_ns, step_ns, span_ns = unknown_from_ns or start_ns, 0, start_ns
        if plan.over_ns:
            step_ns = plan.step_ns
            from_ns = span_ns = (to_ns // step_ns + 1) * step_ns - slides * step_ns
        if from_ns < to_ns:
            tags = [(column, plan.tags[column]) for column in columns]
            yield BackfillRequest(
                [MissingTag(column, plan.sources[tag.source], tag.column, tag.function)
                 for column, tag in tags],
                from_ns=from_ns,
                to_ns=to_ns,
                step_ns=step_ns,
                span_ns=span_ns,
                put=partial(fill, range(from_ns, to_ns, step_ns or to_ns - from_ns)),
            )  # fmt: skip


def fill_gap(
    running: RunningTags, steps: range, history: Mapping[int, TagHistory], *, keeps_apart: bool
) -> None:
    """Add the history of a gap to the tags, as in `RunningTag.fill`."""
    lengths = [min(steps.step, steps.stop - at_ns) for at_ns in steps]
    for column, stored in history.items():
        are_whole = [known_ns >= length for known_ns, length in zip(stored.known_ns, lengths, strict=True)]
        running.unpacked_tags[column].fill(stored.states, are_whole, keeps_apart=keeps_apart)
