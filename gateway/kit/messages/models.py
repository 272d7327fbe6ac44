"""The configuration keys that devices and tags of all message drivers share."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Annotated, ClassVar, Final, Literal, Self, cast

from pydantic import AfterValidator, BeforeValidator, Field, PlainValidator, WithJsonSchema

from gateway.config.form_hints import FormHints
from gateway.config.keys.value_keys import VALUE_KEYS, wide_encoding_problems
from gateway.config.model import Model
from gateway.config.models import TimeZone
from gateway.config.parsing.scalars import choice, format_value
from gateway.config.plugin_files.names import FunctionName, FunctionRole, PluginFunction
from gateway.config.site import DeviceSpec
from gateway.config.tag import Tag
from gateway.config.values import DURATION_SCHEMA, Text, duration_ns, fault
from gateway.core.errors import Problem, split_found_expected
from gateway.core.point import ValueType
from gateway.kit.messages.paths import Steps, format_path, parse_path
from gateway.kit.messages.payloads import Format
from gateway.kit.messages.text_fields import TEXT, TextFields, compile_pattern

STALE_AFTER_NS: Final = 3600 * 10**9
"""The default of `stale_after`."""
NEVER_NS: Final = 1 << 62
"""The value of `stale_after: never`."""


def _path(value: object) -> str:
    if not isinstance(value, str):
        raise fault(format_value(value), 'a field path in quotes, such as "sensors[0].speed" or "1"')
    try:
        parse_path(value)
    except ValueError as error:
        raise fault(*split_found_expected(error)) from None
    return value


FieldPath = Annotated[str, PlainValidator(_path), WithJsonSchema({"type": "string"})]
"""The text of a valid field path."""


def _stale_after(value: object) -> int:
    if value == "never":
        return NEVER_NS
    if not 10**8 <= (length_ns := duration_ns(value)) < NEVER_NS:
        raise fault(format_value(value), "a duration of at least 100ms, or never")
    return length_ns


StaleAfter = Annotated[
    int, PlainValidator(_stale_after), WithJsonSchema({"anyOf": [dict(DURATION_SCHEMA), {"enum": ["never"]}]})
]


def as_list(value: object) -> object:
    """Validate a key that takes one value or a list, and return a list."""
    if value == []:
        raise fault("an empty list", "at least one entry")
    return value if isinstance(value, list | tuple) else [value]


def one_or_more(schema: dict[str, object]) -> WithJsonSchema:
    """Return the schema of a key that `as_list` validates."""
    return WithJsonSchema({"anyOf": [schema, {"type": "array", "items": schema, "minItems": 1}]})


Scalars = Annotated[
    tuple[bool | int | float | str, ...],
    BeforeValidator(as_list),
    Field(strict=False),
    one_or_more({"type": ["string", "number", "boolean"]}),
]


def _pattern(text: str) -> str:
    try:
        compile_pattern(text)
    except ValueError as error:
        raise fault(*split_found_expected(error)) from None
    return text


class QualityField(Model):
    """The field in which a device says whether its values are valid."""

    form_hints: ClassVar[FormHints] = FormHints(common=("at", "good"), labels={"at": "Field"})

    at: FieldPath = Field(description="Path of the field, from any object that contains the tag's field.")
    good: Scalars = Field(
        ("true", "good", "ok", "192"), description="The states that mean good. Case is ignored."
    )
    uncertain: Scalars = Field(
        ("uncertain",), description="The states that mean uncertain. All others mean bad."
    )
    optional: bool = Field(
        False, description="Whether a value without the field is good instead of uncertain."
    )


class MessageKeys(Model):
    """The keys of a device that sends messages. Use it as `class MyDevice(MessageKeys, Device)`."""

    form_hints: ClassVar[FormHints] = FormHints(
        literal=("separator",),
        groups={
            "Message format": (
                "format",
                "decoder",
                "columns",
                "separator",
                "pattern",
                "decimal_comma",
                "records",
                "where",
            ),
            "Time and quality": ("time", "time_optional", "time_zone", "stale_after", "quality"),
        },
        labels={"time": "Time field", "quality": "Quality field"},
        help={"time_zone": "For times without an offset. Default: the gateway's time zone."},
    )
    # whether `where` makes the items of a list records, even if the tags' paths start with a list step
    where_splits_lists: ClassVar[bool] = False

    format: Format | None = Field(
        None,
        description="Format of the payloads. Default: json, or plain if no tag has `at`.",
    )
    decoder: FunctionName | None = Field(
        None,
        description="A function of a plug-in file that turns each payload into fields: `lht65.decode`. See "
        "python.md.",
    )
    columns: list[Text] = Field(
        default_factory=list, description="Names for all columns of a line of text, in order."
    )
    separator: Annotated[str, Field(min_length=1, max_length=1)] = Field(
        ",", description="The character between `columns`. A space stands for any white space."
    )
    pattern: Annotated[Text, AfterValidator(_pattern)] | None = Field(
        None, description="Regular expression (RE2) for a whole line of text. Its groups are the fields."
    )
    decimal_comma: bool = Field(
        False, description="Whether the numbers in `columns` or `pattern` are written as `12,5`."
    )
    records: FieldPath | None = Field(
        None,
        description="Path of a list of records in the message. The other paths then start at a record. A "
        "message that is itself a list needs no `records`.",
    )
    where: dict[FieldPath, Scalars] = Field(
        default_factory=dict,
        description="Paths and the values that they must have, for devices that share their messages: "
        "`{id: 7}`. A field that the record lacks is looked up in the message.",
    )
    quality: Annotated[
        QualityField | None,
        BeforeValidator(
            lambda value: {"at": value} if isinstance(value, str) else value,
            json_schema_input_type=str | QualityField | None,
        ),
    ] = Field(None, description="Path of the field that says whether a value is valid, or its settings.")
    time: FieldPath | None = Field(
        None,
        description="Path of the field with the time of the values: ISO 8601, or s, ms, µs or ns since 1970. "
        "Default: the time of arrival.",
    )
    time_optional: bool = Field(False, description="Whether a message may lack `time` without a warning.")
    time_zone: TimeZone | None = Field(
        None,
        description="Time zone of a `time` without an offset. Default: `gateway: time_zone`, or else the "
        "system's time zone.",
    )
    stale_after_ns: StaleAfter | None = Field(
        None,
        alias="stale_after",
        description="A tag that is not received for this long becomes bad; `never` turns this off. "
        "Default: 1h.",
    )

    @property
    def text_fields(self) -> TextFields:
        """The layout of a payload whose format is `TEXT`."""
        return TextFields(tuple(self.columns), self.separator, self.pattern, self.decimal_comma)

    @property
    def payload_format(self) -> str | None:
        """The format or the decoder that the device's keys imply, or None if its tags decide."""
        return TEXT if self.columns or self.pattern is not None else self.decoder or self.format

    def plugin_functions(self) -> Iterable[tuple[str, PluginFunction]]:
        """See `Device.plugin_functions`."""
        return [("decoder", PluginFunction.parse(FunctionRole.DECODER, self.decoder))] if self.decoder else ()

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        given = [key for key in ("columns", "pattern", "format", "decoder", "records") if getattr(self, key)]
        if self.format and self.decoder:
            yield Problem(("decoder",), "both format and decoder", "only one of them")
        if self.payload_format == TEXT and len(given) > 1:
            yield Problem((given[1],), f"both {given[0]} and {given[1]}", "only one of them")
        if len(set(self.columns)) < len(self.columns):
            yield Problem(("columns",), "two columns with the same name", "a different name for each")
        if self.separator != "," and not self.columns:
            yield Problem(("separator",), "separator without columns", "columns: a name for each column")
        if self.decimal_comma and self.payload_format != TEXT:
            yield Problem(("decimal_comma",), "decimal_comma without columns or pattern", "one of them")
        if self.separator in '"\r\n':
            yield Problem(("separator",), format_value(self.separator), "neither a quote nor a line end")
        if self.payload_format == TEXT and not any(given[1:]):
            paths = [("time", self.time), ("quality", self.quality.at if self.quality else None)]
            for key, path in (*paths, *(("where", path) for path in self.where)):
                yield from _text_field_problems(self, (key,), path)

    def with_site_zone(self, time_zone: str | None) -> Self:
        """See `Device.with_site_zone`."""
        if time_zone is None or self.time is None or self.time_zone is not None:
            return self
        return self.model_copy(update={"time_zone": time_zone})


class MessageTag(Tag):
    """A field of a message."""

    is_message_field: ClassVar[bool] = True
    decoder_keys: ClassVar[frozenset[str]] = VALUE_KEYS  # `invalid` precedes the conversion to `type`
    form_hints: ClassVar[FormHints] = FormHints(
        common=("at", "type"),
        labels={"at": "Field"},
        examples={"at": "power.battery"},
        groups={"Valid values": ("stale_after", "required")},
    )

    at: FieldPath = Field(
        "",
        description="Path of the field: `power.battery`, `sensors[0].speed`, `items[id=7].v`, "
        '`values["pm2.5"]`. '
        "Default: the whole payload.",
    )
    type: Literal["float", "int", "bool", "string", "structure"] = Field(
        "float", description="Type of the field. Texts such as `21.5` and `ON` are converted."
    )
    stale_after_ns: StaleAfter | None = Field(
        None, alias="stale_after", description="Replaces the device's `stale_after` for this tag."
    )
    required: bool = Field(
        False, description="Whether a device must send this field for the other tags to fit it."
    )

    @property
    def steps(self) -> Steps:
        """The parsed path."""
        return parse_path(self.at)

    def value_type(self) -> ValueType:
        return ValueType.FLOAT if self.scale is not None and self.type == "int" else ValueType(self.type)

    def times_out_unread(self, device: Model) -> bool:
        return isinstance(device, MessageKeys) and (self.stale_after_ns or device.stale_after_ns) != NEVER_NS

    def place(self) -> str:
        return f"{format_path(self.steps)} {self.type}"

    def address(self) -> str:
        return self.at

    def field_address(self) -> str:
        return format_path(self.steps) or "$"

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.scale is not None and self.type not in {"float", "int"}:
            yield Problem(("scale",), f"scale on a {self.type} tag", "type: float or int, or no scale")
        yield from wide_encoding_problems(self.encoding)
        if self.encoding is not None and (self.type != "string" or self.write is not None):
            found = f"encoding on a {self.type if self.write is None else 'writable'} tag"
            yield Problem(("encoding",), found, "encoding only on a read-only tag with type: string")


def _text_field_problems(
    keys: MessageKeys, field_path: tuple[str | int, ...], path: str | None
) -> Iterator[Problem]:
    names = [format_path((name,)) for name in keys.text_fields.names()]
    if path is not None and format_path(parse_path(path)) not in names:
        kind = "column" if keys.columns else "group"
        yield Problem(field_path, f"no {kind} {format_value(path)}", choice(path, names))


def message_problems(
    device: DeviceSpec, tags: Iterable[str] | None = None, payload_format: str | None = None
) -> Iterator[Problem]:
    """Yield the errors of tags that can never be read from one message. See `MessageReader`'s arguments."""
    specs = [device.tags[name] for name in (device.as_read().tags if tags is None else tags)]
    models = [cast("MessageTag", spec.model) for spec in specs]
    keys = cast("MessageKeys", device.model)
    payload_format = payload_format or keys.payload_format
    is_plain = payload_format == "plain"
    if is_plain and keys.quality is not None and specs and not keys.quality.optional:
        found = f"quality, but {specs[0].name} reads a plain payload"
        yield Problem((*device.path, "quality"), found, "tags with at, or no quality")
    has_paths = any(tag.at for tag in models)
    for spec, tag in zip(specs, models, strict=True):
        if tag.encoding is not None and not is_plain:
            expected = "format: plain, or no encoding, because text in the other formats is Unicode"
            yield Problem((*spec.path, "encoding"), "encoding without format: plain", expected)
        if is_plain and (tag.at or tag.type == "structure"):
            key = "at" if tag.at else "type"
            found = f"{key}: {getattr(tag, key)} with format: plain"
            yield Problem((*spec.path, key), found, "format: json, because a plain payload has no fields")
        elif payload_format == TEXT and tag.at:
            yield from _text_field_problems(keys, (*spec.path, "at"), tag.at)
        elif (
            not is_plain and (has_paths or payload_format == TEXT) and not tag.at and tag.type != "structure"
        ):
            expected = f"the path of its field, such as at: {spec.name}"
            yield Problem(spec.path, "a tag without at, for messages with fields", expected)


def format_where(where: Mapping[str, object]) -> list[str]:
    """Return the conditions of a device's `where` as texts that do not depend on spelling or order."""
    return sorted(
        f"{format_path(parse_path(path))}={value}"
        for path, values in where.items()
        for value in (values if isinstance(values, list | tuple) else [values])
    )
