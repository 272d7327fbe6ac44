"""The options `report` and `buffer` of a receiver, as configuration and as the oracle's model."""

from __future__ import annotations

import math

from tests.simulation.gateway.parts.part import Config
from tests.simulation.gateway.story import Options
from tests.simulation.gateway.trace import Receiver

REPORTS = {
    "scan": {"on": "scan"},
    "min": {"min": "8s"},
    "scan_min": {"on": "scan", "min": "8s"},
    "heartbeat": {"heartbeat": "5s"},
}
CHOICES = {
    "report": tuple(REPORTS),
    "keep": (10, 30, 60, 300),  # seconds
    "max": (1,),  # MB
    "full": ("block", "block", "thin"),
    "spill": (True,),
    "live_first": (True,),
}


def keys(options: Options) -> Config:
    """Return the keys of a rule or server link."""
    buffer = {
        "keep": "keep" in options and f"{options['keep']}s",
        "max": "max" in options and f"{options['max']}MB",
        "full": options.get("full"),
        "durability": options.get("spill") and "spill",
        "replay": options.get("live_first") and {"live_first": True},
    }
    return _present({"report": REPORTS.get(options.get("report")), "buffer": _present(buffer)})


def receiver(kind: str, tags: tuple[str, ...], options: Options) -> Receiver:
    return Receiver(
        kind,
        tags,
        min_s=8 if "min" in options.get("report", "") else 0,
        keep_s=options.get("keep", math.inf),
        max_bytes=options.get("max", math.inf) * 10**6,
        full=options.get("full", "drop_oldest"),
        spills=options.get("spill", False),
    )


def _present(config: Config) -> Config:
    return {key: value for key, value in config.items() if value}
