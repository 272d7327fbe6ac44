"""`gateway uplinks` prints a row for each uplink and a plot as wide as the terminal."""

from __future__ import annotations

from gateway.cli.uplinks import format_uplinks
from gateway.pipeline.views.network_links import LineInterval, LineView
from gateway.pipeline.views.source import BudgetStatus


def test_rows_and_a_plot():
    past = [
        LineInterval(until=f"2026-01-01T{n // 12:02}:{n * 5 % 60:02}:00Z", line="good", sent=n)
        for n in range(287)
    ]
    past.append(LineInterval(until="2026-01-02T00:00:00Z", line="bad", sent=8_000))
    full = LineView(
        name="cloud", line="bad", carries=2_500.0, need=8_000.0, past=tuple(past), sends_less="it is slow"
    )
    new = LineView(name="hall", line="good", carries=90_000.0, at_least=True)
    lines = list(format_uplinks([full, new], width=72, is_unicode=True))
    assert [line.split() for line in lines[1:3]] == [
        ["cloud", "bad", "2.5", "kB/s", "8.0", "kB/s"],
        ["hall", "good", "at", "least", "90.0", "kB/s", "0", "B/s"],
    ]
    assert lines.pop(3) == "cloud: it is slow"
    assert lines[4] == "cloud: send rate, peak 8.0 kB/s"
    assert len(lines[5]) == 72
    assert lines[5][-2:] == "▁█"
    assert lines[6] == " " * 71 + "!"
    assert "█" not in "".join(format_uplinks([full], width=72, is_unicode=False))


def test_budget_is_shown_if_configured():
    budget = BudgetStatus(used_bytes=5_000_000, limit_bytes=500_000_000, ends="2026-02-01T00:00:00Z")
    lines = list(format_uplinks([LineView(name="u", line="good", budget=budget)], width=72, is_unicode=True))
    assert lines[1].endswith("1% of 500.0 MB until 2026-02-01")


def test_without_uplinks():
    assert list(format_uplinks([], width=80, is_unicode=True)) == ["no uplinks"]
