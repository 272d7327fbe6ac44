"""A `publish:` rule as plain data, and the validation that needs no points."""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from gateway.core.errors import Problem
from gateway.pipeline.translate.binary import FORMS
from gateway.pipeline.translate.errors import did_you_mean
from gateway.pipeline.translate.match import Attributes, check_match
from gateway.pipeline.translate.payload import OBJECT_FORMATS, SENML, Format, Source, TimeUnit
from gateway.pipeline.translate.rename import Renames
from gateway.pipeline.translate.topic import check_topic

DEFAULT_FIELDS = (
    ("v", "value"),
    ("q", "quality"),
    ("t", "time"),
    ("ts", "time_origin"),
    ("e", "epoch"),
    ("n", "seq"),
    ("p", "part"),
    ("m", "missing"),
)


INFLUX_FIELDS = (("v", "value"), ("q", "quality"), ("ts", "time_origin"))
# allowed sources for line protocol tags
INFLUX_TAGS = ("device", "tag", "unit", "site", "gateway", "quality")
SENML_SOURCES = ("value", "quality", "time_origin")
_PER_TAG_SOURCES = ("tag", "unit", "quality")


class RuleSpec(msgspec.Struct, frozen=True, kw_only=True):
    """A publish rule: points, topic and format.

    A topic with {tag} gets a message per value, otherwise per batch.
    """

    match: tuple[str, ...] = ("*/*",)
    topic: str
    format: Format = Format.JSON
    fields: tuple[tuple[str, str], ...] = DEFAULT_FIELDS  # (name, source) in payload order
    time: TimeUnit = TimeUnit.MS
    measurement: str = "{device}"  # influx only: a template like the topic
    tags: tuple[tuple[str, str], ...] = ()  # influx only: (name, source) of the line's tags
    nest: bool = False  # nest by tag name: `motor.speed` is {"motor": {"speed": …}}
    binary: str = ""  # raw only: one of `binary.FORMS`, or empty for text
    base_name: str = "{gateway}/{device}/"  # senml only
    template: str = ""  # template format only
    where: Attributes = ()
    rename: Renames = ()

    @property
    def identifies_device(self) -> bool:
        """Whether each message identifies its device, so that devices may share a topic."""
        if self.format is Format.INFLUX:
            return "{device}" in self.measurement or "device" in dict(self.tags).values()
        if self.format in SENML:
            return "{device}" in self.base_name
        if self.format is Format.TEMPLATE:
            return "device" in self.template
        return self.format is not Format.RAW and "device" in dict(self.fields).values()

    @property
    def is_per_tag(self) -> bool:
        """Whether each tag has its own topic."""
        return "{tag}" in self.topic


def check_rule(rule: RuleSpec, *, attributes: Collection[str] = ()) -> list[Problem]:
    """Return the problems in a rule that can be detected without points.

    `attributes` are extra placeholders.
    """
    problems = check_match(rule.match) + check_topic(rule.topic, attributes=attributes)
    if rule.format is Format.RAW:
        if not rule.is_per_tag:
            problems.append(
                Problem(("format",), "raw with a topic that has no {tag}", "json, or {tag} in the topic")
            )
        if rule.binary and rule.binary not in FORMS:
            expected = f"one of {', '.join(FORMS)}{did_you_mean(rule.binary, FORMS)}"
            problems.append(Problem(("binary",), repr(rule.binary), expected))
        return problems
    if rule.format is Format.TEMPLATE:
        return problems
    if rule.format in SENML:
        problems += _check_senml(rule)
    if rule.format is Format.INFLUX:
        problems += _check_influx(rule, attributes)
    if rule.nest and rule.is_per_tag:
        problems.append(Problem(("nest",), "nest with {tag} in the topic", "no nest, or no {tag}"))
    return problems + _check_fields(rule)


def sources_of(rule: RuleSpec) -> tuple[tuple[str, Source], ...]:
    """Return the fields with their sources, adding `part` if the rule has `seq` without it.

    Two messages from one batch on one topic have the same epoch and seq. Without `part`, a receiver that
    deduplicates by those would drop the second.
    """
    fields = tuple((name, Source(source)) for name, source in rule.fields)
    sources = {source for _, source in fields}
    if rule.format in OBJECT_FORMATS and Source.SEQ in sources and Source.PART not in sources:
        return (*fields, ("p", Source.PART))
    return fields


def default_fields(form: Format) -> tuple[tuple[str, str], ...]:
    """Return the payload fields for a rule that specifies none."""
    return INFLUX_FIELDS if form is Format.INFLUX or form in SENML else DEFAULT_FIELDS


def default_time(form: Format) -> TimeUnit:
    """Return the time unit for a rule that specifies none. Servers assume nanoseconds in line protocol."""
    return TimeUnit.NS if form is Format.INFLUX else TimeUnit.MS


def _check_senml(rule: RuleSpec) -> list[Problem]:
    problems = [
        Problem(("fields", name), f"{source} in SenML", f"one of {', '.join(SENML_SOURCES)}")
        for name, source in rule.fields
        if source not in SENML_SOURCES
    ]
    if rule.time is TimeUnit.RFC3339:
        problems.append(
            Problem(("time",), "rfc3339 in SenML", "ms or ns, which sets the precision of the seconds")
        )
    return problems


def _check_influx(rule: RuleSpec, attributes: Collection[str]) -> list[Problem]:
    problems = [
        Problem(("measurement",), problem.found, problem.expected.replace("an MQTT topic name", "a name"))
        for problem in check_topic(rule.measurement, attributes=attributes)
    ]
    if "{tag}" in rule.measurement and not rule.is_per_tag:
        problems.append(
            Problem(
                ("measurement",),
                "{tag} in the measurement of a line with several tags",
                "{tag} in the topic, or no {tag} in the measurement",
            )
        )
    if rule.time is TimeUnit.RFC3339:
        problems.append(Problem(("time",), "rfc3339 in line protocol", "ns or ms"))
    for name, source in rule.fields:
        if source in {"time", "part"}:
            problems.append(
                Problem(("fields", name), f"{source} in line protocol", "no such field: each line has a time")
            )
    for name, source in rule.tags:
        if source not in INFLUX_TAGS:
            near = did_you_mean(source, INFLUX_TAGS)
            problems.append(Problem(("tags", name), f"{source!r}", f"one of {', '.join(INFLUX_TAGS)}{near}"))
        elif source in _PER_TAG_SOURCES and not rule.is_per_tag:
            problems.append(
                Problem(
                    ("tags", name),
                    f"{source} in a line with several tags",
                    "{tag} in the topic, or no such tag",
                )
            )
    names = [name for name, _ in (*rule.fields, *rule.tags)]
    problems += [
        Problem(("tags", name), "the name of a field", "a name that no field has")
        for name, _ in rule.tags
        if names.count(name) > 1
    ]
    return problems


def _check_fields(rule: RuleSpec) -> list[Problem]:
    problems: list[Problem] = []
    valid_sources = [source.value for source in Source]
    seen: set[str] = set()
    for name, source in rule.fields:
        if source not in valid_sources:
            expected = f"one of {', '.join(valid_sources)}{did_you_mean(source, valid_sources)}"
            problems.append(Problem(("fields", name), f"unknown source {source!r}", expected))
        if name in seen:
            problems.append(Problem(("fields", name), "a duplicate field name", "unique field names"))
        if source == "tag" and not rule.is_per_tag:
            problems.append(
                Problem(
                    ("fields", name),
                    "tag in a payload with several tags",
                    "{tag} in the topic, or no such field",
                )
            )
        seen.add(name)
    sources = {source for _, source in rule.fields}
    if "value" not in sources and "label" not in sources:
        problems.append(
            Problem(("fields",), "no field that contains the value", "a field with the source value or label")
        )
    if rule.format in OBJECT_FORMATS and "p" in seen and "seq" in sources and "part" not in sources:
        problems.append(
            Problem(
                ("fields", "p"),
                "the name that is reserved for 'part'",
                "another name, or a field with the source 'part'",
            )
        )
    return problems
