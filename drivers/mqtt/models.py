"""Configuration models for devices that publish to an MQTT broker."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from typing import Annotated, Any, ClassVar, Final, Literal

from msgspec import UnsetType
from pydantic import AfterValidator, BeforeValidator, Field, PlainValidator, TypeAdapter, WithJsonSchema

from drivers.mqtt.overlaps import carried_field, has_value, sets_output
from drivers.mqtt.topics import DEVICE_TOPIC, is_literal, parse_availability_template, parse_template
from drivers.mqtt.wildcards import is_within
from gateway.config.form_hints import DATA_FORMAT, MONITORING, FormHints
from gateway.config.kinds import DriverModels
from gateway.config.model import Model
from gateway.config.parsing.scalars import format_value
from gateway.config.resolve.device_patterns import DiscoveringDevice, default_prefix
from gateway.config.tag import Tag, TagValue, Write
from gateway.config.values import DURATION_SCHEMA, Duration, Text, duration_ns, fault
from gateway.core.clock import NS_PER_S
from gateway.core.errors import Problem, split_found_expected
from gateway.core.point import Value, ValueType
from gateway.kit.messages.models import (
    FieldPath,
    MessageKeys,
    MessageTag,
    Scalars,
    as_list,
    format_where,
    one_or_more,
)
from gateway.kit.messages.payloads import Format
from gateway.kit.messages.templates import field_value, render_command
from gateway.kit.messages.values import CONVERTERS, Flagged
from gateway.kit.mqtt.link import BrokerLink
from gateway.kit.mqtt.wire.topics import covers, has_wildcard, is_shared, topic_filter_error


def match_text(value: object) -> str:
    """Return the text by which availability states are compared."""
    return str(value).strip().lower()


_LITERAL_TOPIC: Final = re.compile(r"[^+#{]{1,1024}")  # without wildcards and placeholders


def _device_topic(text: str) -> str:
    if error := topic_filter_error(text):
        raise fault(f"{error.found} in {format_value(text)}", error.expected)
    if is_shared(text):
        raise fault(format_value(text), "no $share: the gateway needs all messages of a device")
    if not text.isprintable():
        raise fault(f"a control character in {format_value(text)}", "a topic of printable characters")
    if "{" in text.replace("{device}", ""):
        raise fault(f"an unknown placeholder in {format_value(text)}", "only {device}")
    return text


def _payload(template: object) -> object:
    if not isinstance(template, str | dict | list):
        raise fault(format_value(template), "text, an object or a list, with {value} in it")
    try:
        is_constant = render_command(template, 0) == render_command(template, 1)
    except ValueError as error:
        raise fault(*split_found_expected(error)) from None
    if is_constant:
        raise fault("a payload without {value}", "{value} in it; `values` sets the text for each value")
    return template


def _expiry_s(value: object) -> int:
    """Return the seconds of `command_expiry`, or 0 for `never`."""
    if value == "never":
        return 0
    seconds, rest_ns = divmod(duration_ns(value), NS_PER_S)
    if rest_ns or not 1 <= seconds <= 365 * 86_400:
        raise fault(format_value(value), "whole seconds from 1s to 365d, or never")
    return seconds


Expiry = Annotated[
    int, PlainValidator(_expiry_s), WithJsonSchema({"anyOf": [dict(DURATION_SCHEMA), {"enum": ["never"]}]})
]
Topic = Annotated[Text, Field(min_length=1, max_length=1024), AfterValidator(parse_template)]
Topics = Annotated[
    tuple[Topic, ...], BeforeValidator(as_list), Field(strict=False), one_or_more({"type": "string"})
]


class MqttLink(BrokerLink):
    """A connection to one MQTT broker."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="MQTT",
        groups={"Commands": ("command_expiry",)},
        help={"command_expiry": "How long a command may wait for a disconnected device. `never`: no limit."},
        initial={"command_expiry": "10s"},
    )

    driver: Literal["mqtt"] = Field(description="The protocol of the link.")
    command_expiry_s: Expiry | None = Field(
        None,
        alias="command_expiry",
        description="How long the broker may queue a command for a disconnected device, or `never` for no "
        "limit. MQTT 3.1.1 has no expiry, so any duration sends commands with QoS 0. Default: a "
        "command's `ttl`, or else the longer of 10s and the tag's `within`. That default does not apply to "
        "devices with `sleeps` and to tags with `verify: none`.",
    )

    def message_expiry_s(self, *, ttl_s: int | None, default_s: int | None) -> int | None:
        """Return a command's Message Expiry Interval (MQTT 5.0 §3.3.2.3.3), or None.

        `ttl_s` is the rest of the command's time to live, and `default_s` the default expiry of its tag.
        """
        if self.version != "5" or self.command_expiry_s == 0:
            return None
        return min(filter(None, (self.command_expiry_s, ttl_s)), default=default_s)

    def command_qos(self, write: MqttWrite, *, default_s: int | None) -> int:
        """Return the QoS with which a tag's commands are published. `default_s` is their default expiry."""
        expiry_s = default_s if self.command_expiry_s is None else self.command_expiry_s
        return 0 if expiry_s and self.version != "5" else write.qos


class Availability(Model):
    """The topic on which a device, or its last will, reports whether the device is online."""

    form_hints: ClassVar[FormHints] = FormHints(common=("topic",), examples={"topic": "./availability"})

    topic: Annotated[
        Text, Field(min_length=1, max_length=1024), AfterValidator(parse_availability_template)
    ] = Field(description="The topic, such as `./availability`, `tele/{topic}/LWT` or `{base}/bridge/state`.")
    at: FieldPath | None = Field(
        None,
        description="Path of the state in a JSON payload. Default: the whole payload, or its field `state`.",
    )
    online: Scalars = Field(
        ("online", "true", "1"), description="The states that mean online. Case is ignored."
    )
    offline: Scalars = Field(
        ("offline", "false", "0"), description="The states that mean offline. Case is ignored."
    )

    def problems(self) -> Iterable[Problem]:
        if both := sorted(set(map(match_text, self.online)) & set(map(match_text, self.offline))):
            yield Problem(("offline",), f"{both[0]!r} as both online and offline", "different states")


_AVAILABILITIES: Final = TypeAdapter(list[Availability])


def _availability(value: object) -> Availability | list[Availability] | None:
    def keys(entry: object) -> object:
        return {"topic": entry} if isinstance(entry, str) else entry

    if isinstance(value, list):
        return _AVAILABILITIES.validate_python(list(map(keys, value)))
    return None if value is None else Availability.model_validate(keys(value))


class MqttDevice(MessageKeys, DiscoveringDevice):
    """A device that publishes its values on one or more topics."""

    address_keys: ClassVar[tuple[str, ...]] = ("topic",)
    form_hints: ClassVar[FormHints] = FormHints(
        common=("topic", "stale_after"),
        examples={"topic": "zigbee2mqtt/cold-room"},
        groups={
            "Discovery with wildcards": ("max_devices", "prefix", "exclude"),
            MONITORING: ("availability",),
        },
    )

    topic: Annotated[Text, Field(min_length=1, max_length=1024), AfterValidator(_device_topic)] = Field(
        description="Topic of the device's messages, and `{topic}` in its other topics. `{device}` is the "
        "device's name. With the wildcard `+` or `#`, each matching topic becomes a device."
    )
    format: Literal["json", "plain", "cbor", "msgpack", "gateway"] | None = Field(  # type: ignore[assignment]  # adds "gateway"
        None,
        description="Format of the payloads; gateway: the messages of another Edge Gateway. Default: json, "
        "or plain if no tag has `at`.",
    )
    availability: Annotated[
        Availability | list[Availability] | None,
        PlainValidator(
            _availability, json_schema_input_type=str | Availability | list[str | Availability] | None
        ),
    ] = Field(
        None,
        description="Topic that reports whether the device is online, or its settings. With a list, the "
        "device is offline while any of them says so.",
    )
    exclude: Annotated[
        tuple[Annotated[Text, AfterValidator(_device_topic)], ...],
        BeforeValidator(as_list),
        Field(strict=False),
        one_or_more({"type": "string"}),
    ] = Field(
        (),
        description="With wildcards: values of `topic` that are not devices, including the topics below "
        "them: `zigbee2mqtt/bridge`. They may contain wildcards.",
    )

    @property
    def availabilities(self) -> list[Availability]:
        """The entries of `availability`."""
        return [self.availability] if isinstance(self.availability, Availability) else self.availability or []

    def is_pattern(self) -> bool:
        return has_wildcard(self.topic)

    def accepts(self, keys: Mapping[str, Any]) -> bool:
        topic = keys.get("topic")
        return (
            len(keys) == 1
            and isinstance(topic, str)
            and _LITERAL_TOPIC.fullmatch(topic) is not None
            and topic.isprintable()
            and covers(self.topic, topic)
            and not any(is_within(excluded, topic) for excluded in self.exclude)
        )

    @classmethod
    def settings_from_name(
        cls,
        name: str,
        settings: Mapping[str, Any],
        link: Mapping[str, Any],  # noqa: ARG003 - it has no topics
    ) -> dict[str, Any]:
        if has_wildcard(str(settings.get("topic"))):  # `{device}` stands for each discovered device
            return {} if "prefix" in settings else {"prefix": default_prefix(name)}
        return _topics_with_name(settings, name)

    @classmethod
    def fixed_addresses(cls, settings: Mapping[str, Any]) -> Iterable[tuple[str, str]]:
        topics = [topic for tag in settings["tags"].values() for topic in _topics_in([tag, tag.get("write")])]
        own = f"/{settings.get('topic')}/"  # devices may share the availability topic of their bridge
        topics += [topic for topic in _topics_in(settings.get("availability")) if own in f"/{topic}/"]
        return [(topic, "write it with {topic} or {device}") for topic in topics if is_literal(topic)]

    def field_address(self) -> str:
        return " ".join([self.topic, *filter(None, [self.records]), *format_where(self.where)])

    def field_outputs(self, tag: Tag) -> Iterable[str]:
        write = tag.write
        return (write.output().replace(DEVICE_TOPIC, self.topic),) if isinstance(write, MqttWrite) else ()

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        for index, keys in enumerate(self.availabilities):
            path = ("availability", index) if isinstance(self.availability, list) else ("availability",)
            for problem in keys.problems():
                yield Problem((*path, *problem.path), problem.found, problem.expected)


def _topics_in(value: object) -> list[str]:
    """Return the topics of a text, of a mapping with `topic`, or of a list of those."""
    if isinstance(value, dict):
        return _topics_in(value.get("topic"))
    if isinstance(value, list):
        return [topic for item in value for topic in _topics_in(item)]
    return [value] if isinstance(value, str) else []


def _topics_with_name(settings: Mapping[str, Any], name: str) -> dict[str, Any]:
    """Return the topics that contain `{device}`, nested as in `settings`, with the name filled in."""
    topics: dict[str, Any] = {}
    for key, value in settings.items():
        if isinstance(value, dict):
            if nested := _topics_with_name(value, name):
                topics[key] = nested
        elif key in {"topic", "availability"} and "{device}" in str(value):
            texts = [
                text | _topics_with_name(text, name)
                if isinstance(text, dict)
                else str(text).replace("{device}", name)
                for text in (value if isinstance(value, list) else [value])
            ]
            topics[key] = texts if isinstance(value, list) else texts[0]
    return topics


class MqttWrite(Write):
    """Makes a tag writable: a command is published as a message."""

    form_hints: ClassVar[FormHints] = FormHints(common=("topic", "payload"), examples={"topic": "./set"})

    topic: Topic = Field(description="Topic of the command, such as `./set` or `cmnd/{topic}/POWER`.")
    payload: Annotated[
        Any, AfterValidator(_payload), WithJsonSchema({"type": ["string", "object", "array"]})
    ] = Field(
        "{value}",
        description='Template of the message, as text or as an object: `{brightness: "{value}"}`.',
    )
    values: dict[int, bool | int | float | str] = Field(
        default_factory=dict,
        description='What `{value}` is for each value of a bool or int tag: `{0: "OFF", 1: "ON"}`. Other '
        "values are rejected. Default: the value itself.",
    )
    qos: Literal[0, 1] = Field(
        1, description="QoS of the command. With 0, brokers do not queue it for a disconnected device."
    )
    verify: Literal["readback", "none"] = Field(
        "readback",
        description="readback: the device must report the written value; none: the broker's "
        "acknowledgement is enough.",
    )
    within_ns: Annotated[int, Duration("1ms", "10m")] = Field(
        "5s",
        validate_default=True,
        alias="within",
        description="Maximum time until the device must report the written value.",
    )

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.qos == 0 and self.verify == "none":
            expected = "qos: 1 or verify: readback, because otherwise nothing confirms the command"
            yield Problem(("qos",), "qos: 0 with verify: none", expected)

    def output(self) -> str:
        """Return the topic and the payload's template, which together select what a command sets."""
        return f"{self.topic} {json.dumps(self.payload, sort_keys=True)}"


class MqttTag(MessageTag):
    """A field of a device's messages."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("at", "type", "topic"), hidden=("scan",), groups={DATA_FORMAT: ("format",)}
    )

    topic: Topics = Field(
        (DEVICE_TOPIC,),
        description="Topic of the messages with this field, or a list: `./status`, `tele/{topic}/SENSOR`.",
    )
    format: Format | None = Field(None, description="Format of these messages. Default: the device's.")
    write: MqttWrite | None = Field(
        None, description="Makes the tag writable. Without it the tag is read-only."
    )

    def place(self) -> str:
        if not self.at and self.topic == (DEVICE_TOPIC,):
            return ""  # with `format: gateway`, the tag's name is its address
        path = super().place()
        return path if self.topic == (DEVICE_TOPIC,) else f"{', '.join(self.topic)} {path}"

    def shared_outputs(self, device: Model) -> Iterable[str]:
        assert isinstance(device, MqttDevice)
        return () if self.write is None else (self.write.topic.replace(DEVICE_TOPIC, device.topic),)

    def also_sets(self, device: Model, device_name: str, output: str) -> bool:
        topics = (topic.replace("{device}", device_name) for topic in self.shared_outputs(device))
        return self.write is not None and any(
            sets_output(self.write.payload, topic, output) for topic in topics
        )

    def value_after_write(self, current: TagValue, written: TagValue) -> Value | UnsetType:
        other, value = written.tag, written.value
        assert isinstance(other, MqttTag)
        assert self.write is not None
        assert other.write is not None
        is_read_apart = current.device != written.device or self.place() != other.place()
        field = carried_field(self.write.payload, other.write.payload, is_read_apart=is_read_apart)
        if isinstance(field, UnsetType):
            return field
        if has_value(field):
            if value is None:
                return None
            texts = other.write.values
            field = texts.get(value) if texts and isinstance(value, int) else field_value(other, value)
        return self._commanded_value(self.write, field)

    def _commanded_value(self, write: MqttWrite, field: object) -> Value:
        """Return the value for which the tag's own command would have this field, or None."""
        if write.values:
            number = next((number for number, text in write.values.items() if text == field), None)
            return bool(number) if self.type == "bool" and number is not None else number
        value: Value | Flagged = CONVERTERS[self.type](field)
        if isinstance(value, Flagged):
            return None
        return self.scale.apply(value) if self.scale is not None and isinstance(value, int | float) else value

    def address(self) -> str:
        return self.at if self.topic == (DEVICE_TOPIC,) else f"{', '.join(self.topic)} {self.at}".rstrip()

    def field_address(self) -> str:
        if self.write is not None and not self.place():
            return f"write {self.write.output()}"
        return " ".join([*sorted(self.topic), super().field_address()])

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.write is None:
            return
        if self.write.values and self.value_type() not in {ValueType.BOOL, ValueType.INT}:
            found = f"values on a {self.value_type().value} tag"
            yield Problem(("write", "values"), found, "a bool tag, or an int tag without scale")
        if self.type == "structure":
            yield Problem(("write",), "write on a structure tag", "a tag for each field that is written")


MODELS: Final = DriverModels(
    link=MqttLink,
    device=MqttDevice,
    tag=MqttTag,
    transport_keys=frozenset({"topic", "availability", "exclude", "max_devices", "prefix", "write"}),
)
