"""Configuration models for publish rules: tag selection, reporting, and buffering during outages."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, ClassVar, Final, Literal

from pydantic import BeforeValidator, Field, WithJsonSchema

from gateway.config import form_layouts
from gateway.config.form_hints import FormHints
from gateway.config.keys.slow_lines import OnSlowLine, SlowReport
from gateway.config.model import Model, Name, TopicText, defaults
from gateway.config.parsing.scalars import format_choices, format_value
from gateway.config.values import Duration, Percent, Size, Text, fault
from gateway.core.errors import Problem


def _pattern_list(value: object) -> list[object]:
    if isinstance(value, str):
        return [value]
    if isinstance(value, list) and value:
        return value
    raise fault(format_value(value), "a pattern such as 'pump-*/speed', or a list of patterns")


Patterns = Annotated[
    tuple[Annotated[str, Field(max_length=512)], ...],
    BeforeValidator(_pattern_list),
    Field(strict=False),
    WithJsonSchema(
        {"anyOf": [{"type": "string"}, {"type": "array", "items": {"type": "string"}, "minItems": 1}]}
    ),
]


Source = Literal[
    "value", "quality", "time", "time_origin", "time_quality", "received", "seq", "epoch", "part",
    "label", "unit",
    "device", "tag", "site", "gateway", "kind", "cause", "missing", "historical",
]  # fmt: skip


DEFAULT_FIELDS: Final[tuple[tuple[str, Source], ...]] = (
    ("v", "value"), ("q", "quality"), ("t", "time"), ("ts", "time_origin"), ("e", "epoch"), ("n", "seq"),
    ("p", "part"), ("m", "missing"),
)  # fmt: skip


Binary = Literal[
    "int8", "uint8", "int16be", "int16le", "uint16be", "uint16le", "int32be", "int32le", "uint32be",
    "uint32le",
    "int64be", "int64le", "uint64be", "uint64le", "float32be", "float32le", "float64be", "float64le",
]  # fmt: skip


_OBJECTS: Final = ("json", "msgpack", "cbor")
_SENML: Final = ("senml", "senml-cbor")
_FORMAT_KEYS: Final = {
    "measurement": ("influx",),
    "tags": ("influx",),
    "base_name": _SENML,
    "binary": ("raw",),
    "template": ("template",),
    "nest": _OBJECTS,
    "fields": (*_OBJECTS, "influx", *_SENML),
}
"""Format-specific keys, each with the formats that support it."""


class Report(Model):
    """Which of the values read are sent. Events are always sent."""

    form_hints: ClassVar[FormHints] = FormHints(labels={"on": "Send on", "min": "Minimum interval"})

    on: Literal["change", "scan"] = Field(
        "change",
        description="change: values that changed by more than their deadband, or whose quality changed; "
        "scan: every value.",
    )
    min_ns: Annotated[int, Duration(high="1d")] = Field(
        "0s", validate_default=True, alias="min",
        description="Minimum interval between two reports of a tag. A change during the interval is sent "
        "when it ends.",
    )  # fmt: skip
    heartbeat_ns: Annotated[int, Duration(high="7d")] = Field(
        "0s",
        validate_default=True,
        alias="heartbeat",
        description="Send each tag at least this often, even if it has not changed; 0s: no heartbeat.",
    )

    def problems(self) -> Iterable[Problem]:
        if self.on == "scan" and self.heartbeat_ns:
            yield Problem(
                ("heartbeat",), "heartbeat with on: scan", "no heartbeat, because every scan is sent"
            )
        if 0 < self.heartbeat_ns < self.min_ns:
            yield Problem(("heartbeat",), "heartbeat shorter than min", "min at or below heartbeat")


class PublishReport(Report):
    """The `report` settings of a publish rule."""

    on: Literal["change", "scan", "bend"] = Field(  # type: ignore[assignment]  # adds "bend" to the base class's values
        "change",
        description="change: values that changed by more than their deadband, or whose quality changed; "
        "scan: every value; bend: only the corner points, chosen so that straight lines between them never "
        "deviate from the values read by more than the deadband. See slow-lines.md.",
    )

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.on == "bend" and self.min_ns:
            yield Problem(("min",), "min with on: bend", "no min, because bend already sends few values")


class Replay(Model):
    """How a backlog is sent after an outage."""

    live_first: bool = Field(
        False,
        description="Whether new values are sent before the backlog. Older values are then not retained.",
    )
    share: Annotated[float, Percent()] = Field(
        "30%",
        validate_default=True,
        description="Share of the messages that is used for the backlog while new values are also "
        "being sent.",
    )


class AlarmBuffer(Model):
    """Separate limits for tags with `priority: alarm`."""

    keep_ns: Annotated[int, Duration("1s")] | None = Field(
        None,
        alias="keep",
        description="Maximum time that undelivered alarms are kept. Default: the buffer's setting.",
    )
    max_bytes: Annotated[int, Size("1MB")] | None = Field(
        None,
        alias="max",
        description="Maximum disk space for undelivered alarms. Default: the buffer's setting.",
    )


class Buffer(Model):
    """Buffering of values while the uplink is down."""

    form_hints: ClassVar[FormHints] = FormHints(labels={"max": "Maximum size", "full": "When full"})

    keep_ns: Annotated[int, Duration("1s")] = Field(
        "3650d",
        validate_default=True,
        alias="keep",
        description="Maximum time that undelivered values are kept. Only running time counts. The default "
        "leaves only the limit of `max`.",
    )
    # Limit (Journal): Undelivered values of one buffer.
    # Beyond: Depends on `full`. By default, the oldest values are dropped and counted.
    max_bytes: Annotated[int, Size("1MB")] = Field(
        "1GB",
        validate_default=True,
        alias="max",
        description="Maximum size on disk of this buffer's own undelivered values.",
    )
    alarms: AlarmBuffer = Field(
        default_factory=defaults(AlarmBuffer), description="Separate limits for alarms."
    )
    full: Literal["drop_oldest", "block", "thin"] = Field(
        "drop_oldest",
        description="What happens when the buffer is full. drop_oldest: the oldest values are dropped and "
        "counted; block: reading pauses; thin: every second value of the whole outage is removed, then every "
        "second remaining value, and so on. Quality changes and events are kept, and messages report how "
        "many values are missing.",
    )
    durability: Literal["always", "spill"] = Field(
        "always",
        description="always: every value is written to disk; spill: only values that the uplink does not "
        "acknowledge within a second, to reduce wear on SD cards. A power cut then loses the others. Alarms "
        "are always written.",
    )
    replay: Replay = Field(
        default_factory=defaults(Replay), description="How a backlog is sent after an outage."
    )


class Publish(Model):
    """A publish rule: which tags go to which topic, and in what format. Every matching rule applies."""

    form_hints: ClassVar[FormHints] = form_layouts.PUBLISH

    match: Patterns = Field(
        ("*/*",),
        description="Patterns of device/tag. `*` matches any text within one part; a leading `!` excludes.",
    )
    where: dict[str, Patterns] = Field(
        default_factory=dict,
        description='Attributes that the tags must have: `{area: hall*, group: "!debug"}`; also link, '
        "template, unit and scan.",
    )
    rename: dict[str, dict[str, TopicText]] = Field(
        default_factory=dict,
        description="Names that the receiver expects in topics and payloads: `{tag: {speed: n1}, device: "
        "{pump-07: P7}}`. Attributes can be renamed too.",
    )
    uplink: Name = Field(description="Name of the uplink.")
    topic: Text = Field(
        "",
        min_length=1,
        description="Topic; with {tag}, one message is sent per value; without it, one per scan of a device. "
        "Required for MQTT and Kafka.",
    )
    table: Text = Field(
        "",
        min_length=1,
        max_length=256,
        description="For a SQL database: your own table, which gets one row per scan or message and has "
        "a column for each tag. Default: the uplink's table, with one row per value. See databases.md.",
    )
    time_column: Text = Field(
        "",
        min_length=1,
        max_length=63,
        description="With `table`: the column for the row's time. Default: `time`, if the table has it.",
    )
    format: Literal["json", "msgpack", "cbor", "influx", "senml", "senml-cbor", "template", "raw"] = Field(
        "json",
        description="json, msgpack, cbor: an object with `fields`; influx: line protocol; senml, senml-cbor: "
        "RFC 8428; template: custom text; raw: only the value.",
    )
    template: str = Field(
        "",
        max_length=16_384,
        description="For template: the Jinja template. See publishing.md.",
    )
    binary: Binary | None = Field(
        None, description="For raw: numbers as bytes of this type; be: high byte first, le: low byte first."
    )
    base_name: Text = Field(
        "{gateway}/{device}/",
        description="For senml: prefix of the tag names. It may contain the same placeholders as a topic.",
    )
    measurement: Text = Field(
        "{device}",
        min_length=1,
        description="For influx: the measurement. It may contain the same placeholders as a topic.",
    )
    tags: dict[
        Annotated[str, Field(min_length=1, max_length=64)],
        Literal["device", "tag", "unit", "site", "gateway", "quality"],
    ] = Field(
        default_factory=dict,
        description="For influx: names of the InfluxDB tags and their sources. tag, unit and quality require "
        "{tag} in the topic.",
    )
    nest: bool = Field(
        False,
        description="Whether dots in a tag's name create nested objects: `motor.speed` and `motor.temp` "
        "become `{motor: {speed: …, temp: …}}`.",
    )
    fields: dict[Annotated[str, Field(min_length=1, max_length=64)], Source] = Field(
        default_factory=lambda: dict(DEFAULT_FIELDS),
        description="Field names in the message and their sources. Default for influx and senml: `{v: value, "
        "q: quality, ts: time_origin}`.",
    )  # fmt: skip
    time: Literal["ms", "ns", "rfc3339"] = Field(
        "ms", description="Timestamp format: a number since 1970 UTC, or text. Default for influx: ns."
    )
    qos: Literal[0, 1] | None = Field(None, description="MQTT quality of service. Default: the uplink's.")
    retain: bool = Field(False, description="Whether the broker keeps the last message for new subscribers.")
    home_assistant: bool = Field(
        False,
        description="Whether Home Assistant discovers the tags automatically. See publishing.md.",
    )
    report: PublishReport = Field(
        default_factory=defaults(PublishReport), description="Which of the values read are sent."
    )
    traffic: Name | None = Field(
        None,
        description="The rule's traffic class, from the uplink's `traffic`. Classes determine how rules "
        "share the bandwidth. See slow-lines.md.",
    )
    on_slow_line: OnSlowLine | None = Field(
        None,
        description="What happens while the line is slow or its budget is projected to run out. "
        "wait: values are buffered on disk; `{min: 1m}`: each tag is sent at most this often. Alarms and "
        "events are always sent. Default: no change.",
    )
    buffer: Buffer = Field(
        default_factory=defaults(Buffer), description="Buffering of values while the uplink is down."
    )
    uid: str | None = Field(
        None,
        min_length=1,
        description="Identity of the rule's backlog on its uplink. A rename sets it. Default: its topic or "
        "table, `match` and `where`.",
    )

    @property
    def default_identity(self) -> str:
        """The rule's identity without `uid`. This text is stored."""
        filters = "".join(f" {name}={','.join(patterns)}" for name, patterns in sorted(self.where.items()))
        return f"{self.topic or self.table} {','.join(self.match)}{filters}"

    @property
    def identity(self) -> str:
        """The rule's identity on its uplink."""
        return self.uid or self.default_identity

    @property
    def identifies_device(self) -> bool:
        """Whether each message identifies its device, so that devices may share a topic."""
        if self.format == "influx":
            return "{device}" in self.measurement or "device" in self.tags.values()
        if self.format in _SENML:
            return "{device}" in self.base_name
        if self.format == "template":
            return "device" in self.template
        return self.format != "raw" and "device" in self.fields.values()

    def _home_assistant_problems(self) -> Iterable[Problem]:
        if "{tag}" not in self.topic or "{device}" not in self.topic:
            problem = "home_assistant with a topic shared by several tags"
            yield Problem(("home_assistant",), problem, "{device} and {tag} in the topic")
        is_plain = self.format == "json" or (self.format == "raw" and self.binary is None)
        if not is_plain or (self.format == "json" and "value" not in self.fields.values()):
            yield Problem(
                ("home_assistant",), f"home_assistant with format: {self.format}", "json with value, or raw"
            )
        if not self.retain and not self.report.heartbeat_ns and self.report.on == "change":
            expected = (
                "retain: true, or a heartbeat: otherwise Home Assistant shows nothing after a restart until "
                "a value changes"
            )
            yield Problem(("home_assistant",), "home_assistant without retain", expected)

    def _slow_line_problems(self) -> Iterable[Problem]:
        slow = self.on_slow_line
        if not isinstance(slow, SlowReport):
            return
        yield from (Problem(("on_slow_line", *p.path), p.found, p.expected) for p in slow.problems())
        if slow.compress and (self.home_assistant or not self.topic):
            problem = "compress with home_assistant" if self.home_assistant else "compress without a topic"
            expected = "no compress: the receivers cannot read compressed payloads"
            yield Problem(("on_slow_line", "compress"), problem, expected)

    def metric_name(self, tag: str) -> str:
        """Return a tag's metric name, for protocols with named metrics.

        With `nest`, dots become folder separators.
        """
        name = self.rename.get("tag", {}).get(tag, tag)
        return name.replace(".", "/") if self.nest else name

    def problems(self) -> Iterable[Problem]:
        if self.home_assistant and self.topic:
            yield from self._home_assistant_problems()
        yield from (Problem(("report", *p.path), p.found, p.expected) for p in self.report.problems())
        yield from self._slow_line_problems()
        if self.time_column and not self.table:
            yield Problem(("time_column",), "time_column without a table", "table: NAME, or no time_column")
        if not self.topic:
            return
        has_tag = "{tag}" in self.topic
        for key, formats in _FORMAT_KEYS.items():
            if key in self.model_fields_set and self.format not in formats:
                expected = f"format: {format_choices(formats)}, or no {key}"
                yield Problem((key,), f"{key} with format: {self.format}", expected)
        if self.format == "template" and not self.template:
            yield Problem(
                ("format",), "format: template without a template", "template: with the template text"
            )
        if self.format == "raw" and not has_tag:
            yield Problem(("format",), "raw with a topic that has no {tag}", "json, or {tag} in the topic")
        if self.format in {"raw", "template"}:
            return
        if self.nest and has_tag:
            yield Problem(("nest",), "nest with {tag} in the topic", "no nest, or a topic without {tag}")
        sources = set(self.fields.values())
        if not sources & {"value", "label"}:
            yield Problem(
                ("fields",), "no field that contains the value", "a field whose source is value or label"
            )
        for name, source in self.fields.items():
            if source == "tag" and not has_tag:
                yield Problem(
                    ("fields", name),
                    "a tag field in a message with several tags",
                    "{tag} in the topic, or no such field",
                )
