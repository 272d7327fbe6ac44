"""The analyst of this machine, a process of its own: `python -m gateway.features.forecasts.analyst`.

It reads one question from its standard input, answers on its standard output, and ends.
"""

from __future__ import annotations

import os
import sys

import msgspec

from gateway.features.forecasts.forecast import Forecast, forecast

NICE = 10  # the data path goes first


class Series(msgspec.Struct, frozen=True):
    """Values at equal distances, the newest last."""

    values: list[float | None]
    ahead: int  # steps
    day: int  # steps


def answer(question: bytes) -> bytes:
    """The forecast as JSON, or null."""
    series = msgspec.json.decode(question, type=Series)
    found: Forecast | None = forecast(series.values, series.ahead, day=series.day)
    return msgspec.json.encode(found)


if __name__ == "__main__":
    os.nice(NICE)
    sys.stdout.buffer.write(answer(sys.stdin.buffer.read()))
