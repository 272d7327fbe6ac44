"""Compiles a publish rule for a layout into a plan, which deterministically converts batches to messages."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Protocol

from gateway.core.batch import Batch
from gateway.core.errors import Problem
from gateway.core.point import Layout
from gateway.pipeline.translate.errors import RuleError
from gateway.pipeline.translate.match import Match, select
from gateway.pipeline.translate.nesting import check_paths
from gateway.pipeline.translate.payload import SENML, Format
from gateway.pipeline.translate.plans.plan_device import DevicePlan
from gateway.pipeline.translate.rename import apply_renames, receiver_name
from gateway.pipeline.translate.rule import RuleSpec, check_rule, sources_of
from gateway.pipeline.translate.topic import TopicTemplate, attribute_names, placeholder_values

Message = tuple[bytes, bytes]


class Plan(Protocol):
    """A publish rule compiled for one layout."""

    def messages(self, batch: Batch, *, historical: bool = False) -> list[Message]:
        """Return the topic and payload of each message, in order. The batch must have the plan's layout.

        `historical` is true during a journal replay; it only adds a field, if the rule has one for it. Never
        raises for any value, quality or time that a batch can hold.
        """
        ...

    def topics(self) -> Iterator[tuple[bytes, str]]:
        """Yield each topic with its owner (`device/tag` or the device), so that duplicate topics can be
        detected.
        """
        ...


class SplitPlan:
    """A plan with one message per batch and topic, for a topic that uses a tag attribute but not {tag}."""

    __slots__ = ("_plans",)

    def __init__(self, plans: Iterable[Plan]) -> None:
        self._plans = tuple(plans)

    def messages(self, batch: Batch, *, historical: bool = False) -> list[Message]:
        """See `Plan.messages`."""
        return [message for plan in self._plans for message in plan.messages(batch, historical=historical)]

    def topics(self) -> Iterator[tuple[bytes, str]]:
        """See `Plan.topics`."""
        return (topic for plan in self._plans for topic in plan.topics())


def compile_rule(
    rule: RuleSpec, layout: Layout, *, gateway: str, site: str, columns: tuple[int, ...] | None = None
) -> Plan | None:
    """Return the plan, or None if no point of the layout matches. Raises `RuleError` with all problems.

    `columns` replaces the rule's selection.
    """
    attributes = attribute_names(layout)
    problems = check_rule(rule, attributes=attributes)
    if problems:
        raise RuleError(problems)
    columns = columns or select(layout, Match(rule.match, rule.where))
    if columns == ():
        return None
    selected = tuple(range(len(layout))) if columns is None else columns
    layout = apply_renames(layout, selected, rule.rename)
    names = {
        "gateway": receiver_name(rule.rename, "gateway", gateway),
        "site": receiver_name(rule.rename, "site", site),
    }
    template = TopicTemplate(rule.topic, attributes=attributes)
    if rule.nest and (problems := check_paths([layout.points[column].tag for column in selected])):
        raise RuleError(problems)
    topics = _topics(template, layout, selected, **names)
    if rule.is_per_tag:
        return _plan(rule, layout, columns, topics, **names)
    groups: dict[bytes, list[int]] = {}
    for column in selected:
        groups.setdefault(topics[column] or b"", []).append(column)
    if len(groups) == 1:
        return _plan(rule, layout, columns, next(iter(groups)), **names)
    return SplitPlan(_plan(rule, layout, tuple(group), topic, **names) for topic, group in groups.items())


def _plan(
    rule: RuleSpec,
    layout: Layout,
    columns: tuple[int, ...] | None,
    topics: bytes | tuple[bytes | None, ...],
    *,
    gateway: str,
    site: str,
) -> Plan:
    """Create the plan for the rule's format. `topics` is one topic for the batch, or one per column."""
    fields = sources_of(rule)
    selected = tuple(range(len(layout))) if columns is None else columns
    if rule.format is Format.TEMPLATE:
        from gateway.pipeline.translate.plans.plan_template import TemplatePlan

        return TemplatePlan(rule, layout, selected, topics, gateway=gateway, site=site)
    if rule.format is Format.INFLUX:
        from gateway.pipeline.translate.plans.plan_influx import InfluxPlan

        return InfluxPlan(rule, layout, selected, topics, fields, gateway=gateway, site=site)
    if rule.format in SENML:
        from gateway.pipeline.translate.plans.plan_senml import SenmlPlan

        return SenmlPlan(rule, layout, selected, topics, fields, gateway=gateway, site=site)
    if isinstance(topics, bytes):
        return DevicePlan(rule, layout, columns, topics, fields, gateway=gateway, site=site)
    from gateway.pipeline.translate.plans.plan_tag import RawPlan, TagPlan

    if rule.format is Format.RAW:
        return RawPlan(layout, topics, binary=rule.binary)
    return TagPlan(rule, layout, topics, fields, gateway=gateway, site=site)


def _topics(
    template: TopicTemplate, layout: Layout, columns: tuple[int, ...], *, gateway: str, site: str
) -> tuple[bytes | None, ...]:
    """Return the topic of each column of the layout, or None for columns that the rule does not match."""
    varies_by_point = template.has_tag or any(layout.points[column].attributes for column in columns)
    topics: list[bytes | None] = [None] * len(layout)
    problems: list[Problem] = []
    for column in columns if varies_by_point else columns[:1]:
        try:
            names = placeholder_values(layout, layout.points[column], gateway=gateway, site=site)
            topics[column] = template.render(names)
        except RuleError as error:
            problems.extend(error.problems)
    if problems:
        raise RuleError(problems)
    if not varies_by_point:
        for column in columns:
            topics[column] = topics[columns[0]]
    return tuple(topics)
