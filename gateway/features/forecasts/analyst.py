"""The local analyst, run as a child process: `python -m gateway.features.forecasts.analyst`.

It reads one request from standard input, writes the response to standard output, and exits.
"""

from __future__ import annotations

import os
import sys

import msgspec

from gateway.features.forecasts.forecast import Forecast, forecast

NICE = 10  # the data path has priority


class Series(msgspec.Struct, frozen=True):
    """Equally spaced values, oldest first."""

    values: list[float | None]
    ahead: int  # forecast horizon, in steps
    day: int  # number of steps in a day


def handle_request(request: bytes) -> bytes:
    """Return the forecast for a JSON-encoded `Series` as JSON, or `null` if there is too little data."""
    series = msgspec.json.decode(request, type=Series)
    result: Forecast | None = forecast(series.values, series.ahead, day=series.day)
    return msgspec.json.encode(result)


if __name__ == "__main__":
    os.nice(NICE)
    sys.stdout.buffer.write(handle_request(sys.stdin.buffer.read()))
