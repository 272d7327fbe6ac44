"""Parses and formats the text form of a roll-out policy."""

from __future__ import annotations

import re
import time
from datetime import UTC, datetime
from typing import Final

from gateway.fleet.rollout import MINUTES_A_DAY, Policy, Window

STAGES_MAX: Final = 20
DURATION_MAX_S: Final = 365 * 86_400
_DAYS: Final = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_TIME: Final = r"([0-9]{1,2})(?:[:.]([0-9]{2}))?"
_WINDOW: Final = re.compile(rf"([a-z, -]*?) ?{_TIME} ?- ?{_TIME}")
_STAGE: Final = re.compile(r"[1-9][0-9]{0,5}|[1-9][0-9]?%|all")


def parse_stages(text: str) -> tuple[str, ...]:
    """Parse stages such as `5,10%,all`, appending a final `all` if it is missing. Raises `ValueError`."""
    tokens = re.split(r"[,;\s]+", re.sub(r"\s+%", "%", text.lower()).strip(",; \t"))
    stages = ["all" if stage == "100%" else stage for stage in tokens]
    if stages[-1] != "all":
        stages.append("all")
    if len(stages) > STAGES_MAX or not all(map(_STAGE.fullmatch, stages)):
        raise ValueError(f"found {text[:80]!r}, expected at most {STAGES_MAX} stages such as 5,10%,all")
    counts = [int(stage) for stage in stages if stage.isdigit()]
    shares = [int(stage[:-1]) for stage in stages if stage.endswith("%")]
    if "all" in stages[:-1] or any(sizes != sorted(set(sizes)) for sizes in (counts, shares)):
        raise ValueError(f"found {text!r}, expected increasing stages: each includes the earlier ones")
    return tuple(stages)


def parse_seconds(text: str) -> int:
    """Parse a duration such as `90s`, `10m` or `1h` into seconds. Raises `ValueError`."""
    from gateway.config.keys.time_parsing import (
        parse_length_ns,  # loads pydantic, which `--help` does not need
    )

    seconds, rest_ns = divmod(parse_length_ns(text.lower()), 1_000_000_000)
    if rest_ns or seconds > DURATION_MAX_S:
        raise ValueError(f"found {text!r}, expected whole seconds, and at most 365d")
    return seconds


def parse_moment_ms(text: str) -> int:
    """Parse a date and time into Unix milliseconds, by default in the local time zone.

    Raises `ValueError`.
    """
    from gateway.config.keys.time_parsing import parse_time_ns

    return parse_time_ns(text, time.time_ns()) // 1_000_000


def parse_window(text: str) -> Window:
    """Parse a window such as `Mon-Fri 22:00-05:00` or `Sat,Sun 0:00-24:00`. Raises `ValueError`.

    Without days, the window applies every day.
    """
    match = _WINDOW.fullmatch(" ".join(re.sub("[\u2010-\u2015]", "-", text[:200]).lower().split()))
    if match is None:
        raise ValueError(
            f"found {text[:80]!r}, expected days and 24-hour times such as 'Mon-Fri 22:00-05:00'"
        )
    start, end = _minute(match[2], match[3]), _minute(match[4], match[5])
    if start in {end, MINUTES_A_DAY}:
        raise ValueError(
            f"found {text!r}, expected a start before 24:00 and a different end; a whole day is 00:00-24:00"
        )
    days: set[int] = set()
    for part in re.findall(r"[^, ]+", re.sub(" ?- ?", "-", match[1])) or ["mon-sun"]:
        first, dash, last = part.partition("-")
        first_day = _day(first)
        days.update(
            (first_day + ahead) % 7 for ahead in range((_day(last if dash else first) - first_day) % 7 + 1)
        )
    return Window(days=tuple(sorted(days)), start_minute=start, end_minute=end)


def _minute(hours: str, minutes: str | None) -> int:
    minute = int(hours) * 60 + int(minutes or 0)
    if int(minutes or 0) >= 60 or minute > MINUTES_A_DAY:
        raise ValueError(f"found {hours}:{minutes or '00'}, expected a time from 00:00 to 24:00")
    return minute


def _day(text: str) -> int:
    for number, name in enumerate(_DAYS):
        if len(text) >= 2 and name.startswith(text):
            return number
    raise ValueError(f"found the day {text!r}, expected Mon, Tue, Wed, Thu, Fri, Sat or Sun")


def describe_policy(policy: Policy) -> list[str]:
    """Return a few lines that describe every field of a policy."""
    windows = " or ".join(map(_describe_window, policy.windows))
    lines = [f"installs {windows}, in each site's local time" if windows else "installs at any time of day"]
    if policy.not_before_ms:
        lines.append(
            f"not before {datetime.fromtimestamp(policy.not_before_ms // 1000, UTC):%Y-%m-%d %H:%M} UTC"
        )
    if policy.stages:
        pause = f"a pause of {_seconds(policy.pause_s)}" if policy.pause_s else "no pause"
        lines.append(
            f"stages {', '.join(policy.stages)} with {pause}; "
            f"stops at failure number {policy.failures_max + 1}"
        )
    else:
        lines.append("no stages: all gateways at once")
    lines.append(
        f"kept after being healthy for {_seconds(policy.watch_s)}; failed after {_seconds(policy.silent_s)} "
        "without a report"
    )
    lines.append(f"the fleet server may {'' if policy.may_return else 'not '}roll gateways back")
    return lines


def _describe_window(window: Window) -> str:
    numbers = sorted(set(window.days))
    names = [_DAYS[day][:3].title() for day in numbers]
    is_range = len(numbers) > 2 and numbers[-1] - numbers[0] == len(numbers) - 1
    days = f"{names[0]}-{names[-1]}" if is_range else ",".join(names) or "on no day"
    start, end = (
        f"{minute // 60:02}:{minute % 60:02}" for minute in (window.start_minute, window.end_minute)
    )
    return f"{days} {start}-{end}"


def _seconds(seconds: int) -> str:
    from gateway.config.values import duration_text

    return duration_text(seconds * 1_000_000_000) if seconds else "0s"
