"""Writes the results of a run into docs/performance.md and the README, between their `generated` comments."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from bench.harness.rig import ROOT, RigError
from bench.operation.costs import ALL, PARTS, THE_PLANT
from bench.operation.default_site import LOADS
from bench.operation.site_comparison import PEERS
from bench.results_file import Results

PAGE: Final = ROOT / "docs" / "performance.md"
README: Final = ROOT / "README.md"
TIMES: Final = "\N{MULTIPLICATION SIGN}"
SITE: Final = (  # title, key, and the peers that it is compared with
    ("… CPU, % of a core", "cpu_percent", PEERS),
    ("… of this, compaction", "compaction percent", ()),
    ("… CPU per message, µs", "cpu_us_per_message", PEERS),
    ("… memory, MB", "rss_mb", PEERS),
    ("… device to subscriber (p99), ms", "p99 ms", PEERS[:1]),  # Telegraf's depends on when it flushes
)
SITE_METHOD: Final = (
    "Figures and ratios are medians of\n[several rounds](development/benchmarks.md#the-default-site), with "
    "the range of the rounds' ratios in parentheses.\nThe gateway's CPU time includes the compaction of its "
    "history, averaged over time."
)
RANGED: Final = ("cpu_percent", "cpu_us_per_message", "p99 ms")  # their ratios vary between rounds
_MAXIMUM: Final = ("device all", "floor", "telegraf")
_PERIODIC: Final = ("10k tags 1s", "floor 1s", "telegraf 1s")
THROUGHPUT: Final = (  # title, key, and the rows of the gateway and its peers
    ("10,000 tags each second: CPU, % of a core", "cpu_percent", _PERIODIC),
    ("… memory, MB", "rss_mb", _PERIODIC),
    ("… device to subscriber (p99), ms", "p99 ms", _PERIODIC[:2]),
    ("maximum rate, values/s delivered", "points_per_s", _MAXIMUM),
    ("… memory, MB", "rss_mb", _MAXIMUM),
    ("… CPU per value read, µs", "cpu_us_per_point", _MAXIMUM),
    ("… the same with one request in flight, the default", "cpu_us_per_point", ("as shipped", *_MAXIMUM[1:])),
)
HISTORY: Final = (  # title, the gateway's key, the peer's key
    ("a day of 10,000 tags: bytes per value", "day bytes", "day peer bytes"),
    ("… CPU for a trend in spans of 3 min, ms", "day ms", "day peer ms"),
    (
        "30 days of 200 tags: CPU for a trend in spans of 2 h, ms",
        "month in hours ms",
        "month in hours peer ms",
    ),
    ("… in spans of 90 min, ms", "month ms", "month peer ms"),
)
OPERATIONS: Final = (  # title, row and key of a figure, then of what it is compared with
    ("reading a value when a tenth change, µs", "device tenth", "cpu_us_per_point",
     "all change", "device all", "cpu_us_per_point"),
    ("exporting 96,000 aggregates, s", "history pages", "96,000 rows s",
     "12,000 aggregates", "history pages", "12,000 rows s"),
    ("PostgreSQL's work per value of a backlog, µs", "postgres backlog", "server us",
     "a bare binary COPY", "postgres backlog", "COPY us"),
    ("reloading 20,000 tags with one changed, s", "reload", "reload s", "a start", "reload", "start s"),
    *((f"`gateway {name}`, s", "command line", f"{name} s", "`--version`", "command line", "--version s")
      for name in ("--help", "read", "status")),
)  # fmt: skip


def _read(results: Results, row: str, key: str) -> float:
    rows = results.rows
    if row not in rows or (value := rows[row].get(key)) is None:
        raise RigError(f"the results lack the figure {key!r} of the row {row!r}")
    if rows[row].wrong:
        raise RigError(f"the row {row!r} delivered wrong values")
    return value


def _render_site(results: Results) -> str:
    def render(size: str, title: str, key: str, peers: Sequence[str]) -> list[str]:
        read = partial(_read, results, f"default site {size}")
        cells = [title, _number(read(key))]
        for name in (f"{peer} {key}" for peer in peers):
            ratio = f"{read(f'{name} x'):.2f} {TIMES}"
            if key in RANGED:
                ratio += f" ({read(f'{name} x min'):.2f} to {read(f'{name} x max'):.2f})"
            cells += [_number(read(name)), ratio]
        return cells

    body = [
        render(size, *line)
        for size, load in LOADS.items()
        for line in ((f"**{load.title}**: messages/s", "messages_per_s", PEERS), *SITE)
    ]
    body.append(render("300", "bytes per message", "message bytes", PEERS))
    body.append(render("300", "wake-ups of the console per second", "console wake-ups", ()))
    head = ["", "gateway", "C program", "ratio", "Telegraf", "ratio"]
    return f"{_table(head, body)}\n\nMeasured with {results.machine}. {SITE_METHOD}"


def _render_site_summary(results: Results) -> str:
    body = []
    for size in ("300", "10k"):
        read = partial(_read, results, f"default site {size}")
        low, high = (read(f"Telegraf cpu_us_per_message x {end}") for end in ("min", "max"))
        share = f"{100 * low:.0f} to {100 * high:.0f} %"
        cpu = f"{read('cpu_percent'):.1f} % of a core; per message, {share} of what Telegraf needs"
        body.append([LOADS[size].title, cpu, f"{read('rss_mb'):.0f} MB", f"{read('p99 ms'):.0f} ms"])
    return _table(["each second", "CPU", "memory", "99 % of values reach a subscriber within"], body)


def _render_other_blocks(results: Results) -> dict[str, str]:
    read = partial(_read, results)
    throughput = [[title, *_compare(*(read(row, key) for row in names))] for title, key, names in THROUGHPUT]
    history = [[title, *_compare(*(read("history", key) for key in keys))] for title, *keys in HISTORY]
    operations = []
    for title, row, key, other, other_row, other_key in OPERATIONS:
        own, compared, ratio = _compare(read(row, key), read(other_row, other_key))
        operations.append([title, own, f"{other}: {compared}", ratio])
    costs = [
        [name, PARTS[name].beside if name in PARTS else "", f"{read('costs', f'{name} mb'):.0f}"]
        + [f"{read('costs', f'{name} {key}'):.2f}" for key in ("start s", "percent")]
        for name in (*PARTS, ALL, THE_PLANT)
    ]
    backlog_rate = _number(1000 * read("postgres backlog", "backlog k/s"))
    return {
        "throughput": _table(["", "gateway", "C program", "ratio", "Telegraf", "ratio"], throughput),
        "history": _table(["", "gateway", "VictoriaMetrics", "ratio"], history),
        "operations": _table(["", "time", "compared with", "ratio"], operations),
        "backlog": f"A backlog drains into PostgreSQL at {backlog_rate} values/s, without live values.",
        "costs": _table(["part", "added to", "memory, MB", "start-up CPU, s", "CPU, % of a core"], costs),
        "machine": f"The tables after the default site were measured with {results.machine}.",
    }


def write_tables(results: Results, page: Path = PAGE, readme: Path = README) -> None:
    """Replace the default site's blocks, and the others too if the results have a row of their first table.

    Raises `RigError` and changes nothing if a figure is missing or invalid.
    """
    if results.caveat:
        raise RigError(f"these results cannot be published: {results.caveat}")
    blocks = {"site": _render_site(results)}
    if results.rounds.keys() & {*_MAXIMUM, *_PERIODIC}:
        blocks |= _render_other_blocks(results)
    page_text = _replace_blocks(page, blocks)
    readme_text = _replace_blocks(readme, {"site": _render_site_summary(results)})
    page.write_text(page_text)
    readme.write_text(readme_text)


def _replace_blocks(page: Path, blocks: dict[str, str]) -> str:
    text = page.read_text()
    for name, block in blocks.items():
        if not (match := re.search(rf"<!-- generated: {name} -->\n(.*?)<!-- end -->", text, re.DOTALL)):
            raise RigError(f"{page} has no generated block {name!r}")
        text = f"{text[: match.start(1)]}{block}\n{text[match.end(1) :]}"
    return text


def _number(value: float) -> str:
    """Format a value with three significant digits."""
    return f"{float(f'{value:.3g}'):,.10g}"


def _compare(own: float, *peers: float) -> list[str]:
    return [
        _number(own),
        *(cell for peer in peers for cell in (_number(peer), f"{own / peer:.2f} {TIMES}" if peer else "")),
    ]


def _table(head: Sequence[str], body: Iterable[Sequence[str]]) -> str:
    lines = ["| " + " | ".join([*cells, *[""] * (len(head) - len(cells))]) + " |" for cells in (head, *body)]
    return "\n".join([lines[0], "|---" * len(head) + "|", *lines[1:]])
