"""Metrics for `/metrics`, in the terms of Prometheus."""

from __future__ import annotations

import re
from typing import Literal

import msgspec


class MetricSample(msgspec.Struct, frozen=True):
    """One number of a metric. Labels name configured objects and parts of the gateway, never tags."""

    value: float
    labels: tuple[tuple[str, str], ...] = ()


class MetricFamily(msgspec.Struct, frozen=True, kw_only=True):
    """A metric with its samples. Its name is `gateway_<noun>_<unit>`, and ends in `_total` for a counter."""

    name: str
    help: str
    kind: Literal["counter", "gauge"]
    samples: tuple[MetricSample, ...]


def check_family(family: MetricFamily) -> None:
    """Raise `ValueError` or `TypeError` if Prometheus' text format cannot express the metric."""
    labels = [label for sample in family.samples for label in sample.labels]
    for name in (family.name, *[name for name, _ in labels]):
        if not re.fullmatch(r"[a-zA-Z_][a-zA-Z0-9_]*", name):
            raise ValueError(f"found the name {name!r}, expected letters, digits and underscores")
    if not all(isinstance(text, str) for text in (family.help, *[text for _, text in labels])):
        raise TypeError(f"{family.name}: the help text and label values must be strings")
    if not all(isinstance(sample.value, int | float) for sample in family.samples):
        raise TypeError(f"{family.name}: sample values must be numbers")
