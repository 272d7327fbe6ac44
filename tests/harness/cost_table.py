"""The costs of a whole CI run, in `costs.txt`, and their comparison with those of another run.

Usage: `python -m tests.harness.cost_table ACTION FILE...`, with files that `script/test` has saved.
`top` prints the most expensive entries, `grown` those that have grown most, and `save` replaces the table.
"""

from __future__ import annotations

import argparse
import statistics
from collections.abc import Mapping
from pathlib import Path
from typing import Final, NamedTuple

TABLE: Final = Path(__file__).with_name("costs.txt")
_HEADING: Final = "# CPU seconds and elapsed seconds in one run of .ci/run. cost_table.py writes this file."
_LISTED: Final = 10
_CPU_MIN_S: Final = 3.0  # the table omits a file that is below both minimums
_ELAPSED_MIN_S: Final = 30.0


class Cost(NamedTuple):
    """The time that a test file or another part of a run takes."""

    cpu_s: float = 0.0
    elapsed_s: float = 0.0


def read_costs(*paths: Path) -> dict[str, Cost]:
    """Return the sum of the lines of each name, the most expensive first."""
    costs: dict[str, Cost] = {}
    for line in (line for path in paths for line in path.read_text().splitlines()):
        if not line.startswith("#"):
            cpu_s, elapsed_s, name = line.split(maxsplit=2)
            before = costs.get(name, Cost())
            costs[name] = Cost(before.cpu_s + float(cpu_s), before.elapsed_s + float(elapsed_s))
    return dict(sorted(costs.items(), key=lambda entry: entry[1], reverse=True))


def growth(table: Mapping[str, Cost], run: Mapping[str, Cost]) -> list[tuple[float, str]]:
    """Return the CPU seconds that entries have gained, the most first, allowing for the machine's speed."""
    ratios = [run[name].cpu_s / cost.cpu_s for name, cost in table.items() if name in run and cost.cpu_s]
    slowdown = statistics.median(ratios or [1.0])
    gains = [(cost.cpu_s - table.get(name, Cost()).cpu_s * slowdown, name) for name, cost in run.items()]
    return sorted((gain for gain in gains if gain[0] > _CPU_MIN_S * slowdown), reverse=True)


def _format(name: str, cost: Cost) -> str:
    return f"{cost.cpu_s:5.0f} {cost.elapsed_s:5.0f}  {name}"


def main() -> None:
    """Run the action that the command line names."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("action", choices=["top", "grown", "save"])
    parser.add_argument("files", nargs="+", type=Path)
    arguments = parser.parse_args()
    run = read_costs(*arguments.files)
    if arguments.action == "top":
        for name in list(run)[:_LISTED]:
            print(_format(name, run[name]))
    elif arguments.action == "grown":
        for gain_s, name in growth(read_costs(TABLE), run)[:_LISTED]:
            print(f"{gain_s:+5.0f} s  {name}")
    else:
        lines = [
            _format(name, cost)
            for name, cost in run.items()
            if cost.cpu_s >= _CPU_MIN_S or cost.elapsed_s >= _ELAPSED_MIN_S
        ]
        TABLE.write_text("\n".join([_HEADING, *lines, ""]))


if __name__ == "__main__":
    main()
