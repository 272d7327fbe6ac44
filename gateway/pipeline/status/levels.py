"""How everything that is bounded becomes metrics."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from gateway.core.bounded import Bound, Level
from gateway.core.metrics import Family, Sample


def families_of(levels: Iterable[Level]) -> Iterator[Family]:
    """Depth, limit and what was lost of each bound, in the order they come first."""
    found: dict[Bound, list[Level]] = {}
    for level in levels:
        found.setdefault(level.bound, []).append(level)
    for bound, group in found.items():
        what, beyond = _sentence(bound.what), _sentence(bound.beyond)
        yield _family(bound.depth_name, what, bound, [(one, one.depth) for one in group])
        yield _family(bound.limit_name, f"Beyond it: {beyond}", bound, [(one, one.limit) for one in group])
        if bound.lost_name:
            text = f"{_sentence(bound.lost)} at the limit"
            yield _family(bound.lost_name, text, bound, [(one, one.lost) for one in group])


def _family(name: str, text: str, bound: Bound, rows: list[tuple[Level, int]]) -> Family:
    samples = tuple(
        Sample(value, tuple(zip(bound.labels, level.labels, strict=True))) for level, value in rows
    )
    return Family(
        name=name, help=text, kind="counter" if name.endswith("_total") else "gauge", samples=samples
    )


def _sentence(text: str) -> str:
    return text[:1].upper() + text[1:].replace("`", "")
