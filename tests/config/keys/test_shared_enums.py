"""Enumerated values that `config` duplicates from higher layers, which it cannot import, stay in sync."""

from __future__ import annotations

import enum
from typing import Any, get_args

from gateway.config.keys.publish import DEFAULT_FIELDS, Publish, PublishReport, Source
from gateway.config.model import PLACEHOLDERS
from gateway.pipeline.flow.reporting.report import ReportOn
from gateway.pipeline.translate import payload, rule, topic


def enum_values(values: type[enum.Enum]) -> set[str]:
    return {member.value for member in values}


def literal(model: Any, key: str) -> set[str]:
    return set(get_args(model.model_fields[key].annotation))


def test_sources_of_fields() -> None:
    assert set(get_args(Source)) == enum_values(payload.Source)
    assert DEFAULT_FIELDS == rule.DEFAULT_FIELDS


def test_formats_and_times() -> None:
    assert literal(Publish, "format") == enum_values(payload.Format)
    assert literal(Publish, "time") == enum_values(payload.TimeUnit)


def test_reports() -> None:
    assert literal(PublishReport, "on") == enum_values(ReportOn)


def test_placeholders() -> None:
    assert set(PLACEHOLDERS) <= set(topic.PLACEHOLDERS)
