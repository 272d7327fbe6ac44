"""The keys that tags of all drivers share."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable
from typing import Annotated, Any, ClassVar, Literal, NamedTuple

import msgspec
from pydantic import Field, WithJsonSchema

from gateway.config import form_layouts
from gateway.config.form_hints import FormHints
from gateway.config.keys.alarms import TagAlarm
from gateway.config.keys.boolean_results import is_boolean
from gateway.config.keys.meter_key import MeterKey
from gateway.config.keys.native_key import NAMED_TYPES, NativeKey, carrier_type, native_problems
from gateway.config.keys.value_keys import VALUE_KEYS, EncodingKey, InvalidKey, ScaleKey, ValueKeys
from gateway.config.model import UID_DESCRIPTION, Attributes, Model, Name, cede_key
from gateway.config.parsing.table_dialect import Dialect
from gateway.config.tag_overrides import ObsoleteKeys
from gateway.config.tag_parts import (
    Convert,
    CorrectedUnit,
    HomeAssistantTag,
    OutOfRange,
    OutOfRangeField,
    Range,
    Write,
)
from gateway.config.values import Deadband, Text
from gateway.core.errors import Problem
from gateway.core.native_type import Element, NativeType
from gateway.core.outputs import split_output
from gateway.core.point import Priority, Value, ValueType
from gateway.core.values.dates import DateForm
from gateway.core.values.limit import OUT_OF_RANGE_QUALITIES, Limit
from gateway.core.values.point_kind import PointKind, PointTraits
from gateway.core.values.raw_conversion import RawConversion, ValueForm

__all__ = [
    "Convert",
    "HomeAssistantTag",
    "OutOfRange",
    "OutOfRangeField",
    "Range",
    "Tag",
    "Write",
    "has_alarm",
]


class TagValue(NamedTuple):
    """A tag of a device with a value as its driver reads or writes it, or None if that is unknown."""

    device: Model
    tag: Tag
    value: Value


class Tag(Model):
    """The keys that tags of all drivers share. A driver's model adds its own."""

    is_message_field: ClassVar[bool] = False  # each message is an event, even if it only repeats a state
    is_stored_by_identity: ClassVar[bool] = False
    """Whether the driver stores state under the tag's identity, and must restart if a `uid` changes."""
    decoder_keys: ClassVar[frozenset[str]] = frozenset()
    """The keys among `scale`, `invalid` and `encoding` that the driver checks and applies itself."""
    row_validators: ClassVar[tuple[Callable[[object], object], ...]] = ()
    """Model validators that neither read nor change `at` and `description`, so similar tags share a run."""
    find_obsolete_keys: ClassVar[ObsoleteKeys | None] = None  # for a tag that overrides a template's
    has_own_native_key: ClassVar[bool] = False  # a plug-in's model gives `native` another meaning
    has_own_decimals_key: ClassVar[bool] = False  # the same for `decimals`
    has_own_meter_key: ClassVar[bool] = False  # the same for `meter`
    has_own_unmeasured_key: ClassVar[bool] = False  # the same for `unmeasured`
    sends_backlog_first: ClassVar[bool] = False  # on a new connection, events before the state are past ones
    form_hints: ClassVar[FormHints] = form_layouts.TAG
    table_dialect: ClassVar[Dialect] = Dialect()

    scan: Name = Field("normal", description="Scan class that reads the tag.")
    description: Text = Field(
        "", max_length=250, description="Human-readable description: `Feed pump, speed`."
    )
    unit: str = Field("", max_length=32, description="Engineering unit, as text.")
    corrected_unit: CorrectedUnit | None = Field(
        None,
        description="States that an earlier `unit` was only a wrong label, so that the history and open "
        "spans do not convert its values: `{from: Wh, to: kWh}`.",
    )
    decimals: int | None = Field(
        None,
        ge=0,
        le=9,
        description="Decimal places with which the console shows a float. Payloads and exports stay exact.",
    )
    scale: ScaleKey | None = Field(
        None,
        description="Conversion from the raw to the engineering value: a factor, `{factor: 0.1, offset: "
        "-40}`, two points `{raw: [0, 27648], eu: [0, 100]}`, or `{table: [[raw, eu], …]}`.",
    )
    invalid: InvalidKey = Field(
        default_factory=tuple, description='Raw values that mean "no value": `[32767, -32768]`.'
    )
    unmeasured: bool = Field(
        False,
        description='true: the device\'s "no value" means that it does not measure now, like an inverter at '
        "night. The tag is then bad, but needs no attention.",
    )
    encoding: EncodingKey | None = Field(
        None,
        description="Encoding of text: `utf-8`, `windows-1252`, `gbk`, `cp932` and so on. The default "
        "depends on the driver.",
    )
    expr: Text | None = Field(
        None,
        min_length=1,
        max_length=1000,
        description="Expression that calculates the tag's value from the device's `value`: `value / 60`. See "
        "tags.md.",
    )
    convert: Convert | None = Field(None, description="Converts between two units: `{from: psi, to: bar}`.")
    result: Literal["float", "int", "bool", "string"] | None = Field(
        None,
        description="Type of the result of `expr`. Default: bool if it is true or false, float for numbers, "
        "otherwise the type of the value.",
    )
    native: NativeKey = Field(
        False,
        description="true: servers and uplinks send an array, an unsigned 64-bit integer or a date in their "
        "own type for it. If the tag's other keys do not determine the type, name it: `float-array`.",
    )
    range: Range | None = Field(
        None, description="[low, high] in the tag's unit. A value outside it is uncertain/out-of-range."
    )
    deadband: Deadband = Field(
        0,
        validate_default=True,
        description="Changes up to this size are not reported: a number in the tag's unit, or a percentage "
        "of `range`.",
    )
    priority: Literal["normal", "alarm"] = Field(
        "normal", description="alarm: values are delivered before all others."
    )
    alarm: TagAlarm | None = Field(
        None, description="Alarm conditions: `{high: 90, low: 10, deadband: 2}`. See alarms.md."
    )
    labels: dict[int, Annotated[str, Field(max_length=128)]] = Field(
        default_factory=dict, alias="enum", description='Names of values: `{0: "off", 1: auto}`.'
    )
    flags: dict[Annotated[int, Field(ge=0, le=63)], Annotated[str, Field(max_length=128)]] = Field(
        default_factory=dict, description="Names of the individual bits of an integer: `{0: overload}`."
    )
    attributes: Attributes = Field(
        default_factory=dict,
        description="Custom attributes for topics and `where`, in addition to the device's: `{group: "
        "alarms}`.",
    )
    meter: MeterKey | None = Field(
        None,
        description="Lists a lifetime total on the Consumption page: `{medium: water}`. See consumption.md.",
    )
    home_assistant: HomeAssistantTag | None = Field(
        None,
        description="Additional information for Home Assistant, in rules with `home_assistant: true`.",
    )
    out_of_range: OutOfRangeField = Field(
        "uncertain",
        validate_default=True,
        description="Quality of values outside `range`: uncertain, good or bad (the value is then omitted); "
        "or `{below: good, above: bad}`.",
    )
    write: Write | None = Field(None, description="Makes the tag writable. Without it the tag is read-only.")
    # The schema also describes arrays, whose `uid` contains `{n}`.
    uid: Annotated[Name, WithJsonSchema({"type": "string", "minLength": 1})] | None = Field(
        None, description=UID_DESCRIPTION
    )

    @classmethod
    def __pydantic_init_subclass__(cls, **kwargs: Any) -> None:
        """Leave `scale`, `invalid` and `encoding` to a driver whose model declares such a key itself."""
        super().__pydantic_init_subclass__(**kwargs)
        cls.decoder_keys |= {key for key in VALUE_KEYS if cede_key(cls, key, Tag)}
        cls.has_own_native_key = cede_key(cls, "native", Tag)
        cls.has_own_decimals_key = cede_key(cls, "decimals", Tag)
        cls.has_own_meter_key = cede_key(cls, "meter", Tag)
        cls.has_own_unmeasured_key = cede_key(cls, "unmeasured", Tag)

    def unit_correction(self) -> tuple[str, str] | None:
        """Return the wrong and the right unit of `corrected_unit`, unless a plug-in redefines that key."""
        correction = self.corrected_unit
        return (correction.source, correction.to) if isinstance(correction, CorrectedUnit) else None

    def value_type(self) -> ValueType:
        """Return the type of the value that the driver provides. Each driver's model implements this."""
        raise NotImplementedError

    @classmethod
    def has_value_type(cls) -> bool:
        """Return whether a driver's model implements `value_type`."""
        return cls.value_type is not Tag.value_type

    def native_type(self) -> NativeType | None:
        """Return the exact type of the driver's values if they are arrays, unsigned 64-bit or dates."""
        return None

    def date_form(self) -> DateForm | None:
        """Return the form of the driver's values if they are dates that `native` must convert to UTC text."""
        return None

    def point_native_type(self) -> NativeType | None:
        """Return the exact type of the tag's values if it is known, whether or not `native` selects it."""
        named = self._named_native_type()
        if named is not None and named.length is not None and (keys := self.value_keys()) is not None:
            named = keys.converted_native_type(named)
        return self._derived_native_type() or named

    def stated_element(self) -> Element | None:
        """Return the type that raw values must be checked for, because only `native` states it."""
        if not self.native or self.has_expression or self._derived_native_type() is not None:
            return None
        native = self.point_native_type()
        return None if native is None else native.element

    def _named_native_type(self) -> NativeType | None:
        return (
            NAMED_TYPES[self.native] if isinstance(self.native, str) and not self.has_own_native_key else None
        )

    def _derived_native_type(self) -> NativeType | None:
        if self.native and not self.has_expression and self.date_form() is not None:
            return NativeType.of_shape(Element.DATETIME, self.raw_form().shape)
        native = None if self.has_expression else self.native_type()
        if native is not None and (keys := self.value_keys()) is not None:
            native = keys.converted_native_type(native)
        return native if native is not None and carrier_type(native) is self.point_type() else None

    def raw_form(self) -> ValueForm:
        """Return the type of the driver's values or their elements, and the shape of an array."""
        native = self.native_type() or self._named_native_type()
        if native is None or native.length is None:
            return ValueForm(self.value_type())
        return ValueForm(carrier_type(NativeType(native.element)), (native.length, *native.inner))

    def can_have_invalid_elements(self) -> bool:
        """Return whether the driver gives None for an invalid array element or structure member."""
        return bool(self.native and self.raw_form().shape)

    def may_be_unimplemented(self) -> bool:
        """Return whether `bad/invalid` is the device's way to report that it does not implement the tag."""
        return False

    def may_be_write_only(self) -> bool:
        """Return whether `bad/no-such-address` means that the device only accepts writes to the tag."""
        return False

    def may_be_unmeasured(self) -> bool:
        """Return whether `bad/invalid` means that the device does not measure the value at present."""
        # An expression that fails gives the same quality.
        return not self.has_own_unmeasured_key and self.unmeasured and self.expr is None

    def times_out_unread(self, device: Model) -> bool:  # noqa: ARG002  # for subclasses
        """Return whether the driver makes this tag of `device` bad when its first value is overdue."""
        return False

    def value_keys(self) -> ValueKeys | None:
        """Return the settings of `scale`, `invalid` and `encoding` that the gateway applies, if any."""
        date = self.date_form() if self.native else None
        if not (self.scale or self.invalid or self.encoding) or self.decoder_keys == VALUE_KEYS:
            return None if date is None else ValueKeys(date=date)
        keys = ValueKeys(date=date, **{key: getattr(self, key) for key in VALUE_KEYS - self.decoder_keys})
        return keys if any(keys) else None

    def raw_conversion(self) -> RawConversion | None:
        """Return the conversion that precedes `expr`, or None if the driver's values need none."""
        keys, stated = self.value_keys(), self.stated_element()
        if keys is None and stated is None and not self.can_have_invalid_elements():
            return None
        return (keys or ValueKeys()).conversion(
            self.raw_form(), None if self.has_expression else self.range_limit(), stated
        )

    def range_limit(self) -> Limit | None:
        """Return `range` with the qualities of `out_of_range`, or None if there is no range."""
        if self.range is None:
            return None
        below, above = self.out_of_range
        return Limit(*self.range, OUT_OF_RANGE_QUALITIES[below], OUT_OF_RANGE_QUALITIES[above])

    def scaled_type(self) -> ValueType:
        """Return the type of the value after `scale` and `encoding`, as `expr` receives it."""
        keys = self.value_keys()
        return self.value_type() if keys is None else keys.converted_type(self.value_type())

    def place(self) -> str:
        """Return the tag's location in the device, equal for tags that read the same
        value, or "" if unknown.
        """
        return ""

    def address(self) -> str:
        """Return the tag's address for the signal list: `hr:100`, `ai:4`, `4711`."""
        return self.place()

    def address_group(self) -> Hashable:
        """Return a key that is equal for addresses that `problems` and `value_type` treat alike, or None.

        Of the tags that differ only in `at` and `description`, one per group is checked, which speeds up
        large sites. With None, each tag is checked. Subclasses do not inherit the grouping.
        """
        return None

    @classmethod
    # used by the drivers' subclasses
    def array_fault(cls, first: object, last: object) -> tuple[str, str] | None:  # noqa: ARG003
        """Return (found, expected) texts if the addresses from `first` to `last` are not a valid range."""
        return None

    @property
    def jump_flags(self) -> int:
        """The native flags with which a device indicates that a counter was reset or rolled over."""
        return 0

    def field_address(self) -> str:
        """Return what the tag reads or writes in its device, whatever its name, or "". The text is stored."""
        at = getattr(self, "at", None)
        return self.place() or (str(at) if isinstance(at, str | int) else "")

    def address_conversion(self) -> str:
        """Return the factor or type that `at` contains besides the field address, or ""."""
        return ""

    def field_output(self) -> str:
        """Return all that a command overwrites in the device, as in `gateway.core.outputs`."""
        return self.field_address()

    def shared_outputs(self, device: Model) -> Iterable[str]:  # noqa: ARG002 - used by subclasses
        """Return outputs that overlap if a command may also set a tag with another `field_output`.

        Examples are a command topic and a structure. The texts are not stored.
        """
        return ()

    def also_sets(self, device: Model, device_name: str, output: str) -> bool:  # noqa: ARG002 - used by subclasses
        """Return whether commands also set a removed tag's stored `output`; see `shared_outputs`."""
        return False

    def reads_output(self) -> bool:
        """Return whether the tag is read from the address that its commands write to."""
        return True

    def value_after_write(self, current: TagValue, written: TagValue) -> Value | msgspec.UnsetType:
        """Return the driver's value of this tag, `current`, after a command to a tag that overlaps it.

        Return `msgspec.UNSET` if the command does not set it. Return None or raise `ValueError` if the result
        is unknown. The default is for tags that share their whole output or nothing.
        """
        other = written.tag
        is_same_part = split_output(other.field_output())[1] == split_output(current.tag.field_output())[1]
        is_alike = is_same_part and other.address_conversion() == current.tag.address_conversion()
        return written.value if is_alike else msgspec.UNSET

    def point_type(self) -> ValueType:
        """Return the type of the value after `expr`, as it is published and exposed."""
        if self.result is not None:
            return ValueType(self.result)
        if self.expr is not None and is_boolean(self.expr) is True:
            return ValueType.BOOL
        driver_type = self.scaled_type()
        return ValueType.FLOAT if self.has_expression and driver_type is ValueType.INT else driver_type

    def device_traits(self) -> PointTraits:
        """Return the meaning of the driver's values and commands. The default follows from the type."""
        return PointTraits.of_type(self.value_type())

    def traits(self) -> PointTraits:
        """Return the meaning of the tag's values and commands, after `scale`, `expr` or `convert`.

        The result of an expression means what its author intended, so only its type is known.
        """
        traits, keys = self.device_traits(), self.value_keys()
        if not self.has_expression and not (keys and (keys.scale or keys.encoding or keys.date)):
            return traits
        kind = PointKind.of_type(self.point_type())
        return msgspec.structs.replace(traits, type=self.point_type(), kind=kind, command_kind=kind)

    @property
    def is_switch(self) -> bool:
        """Whether commands to this tag are switching commands, which are not queued by default."""
        return ValueType.BOOL in {self.value_type(), self.point_type()}

    @property
    def shows_position(self) -> bool:
        """Whether the value is the feedback of a switch, which stays in the commanded state.

        An output does not count, because its device may reset it before it is read.
        """
        return self.device_traits().kind is PointKind.DOUBLE

    @property
    def selects(self) -> bool:
        """Whether the driver selects the point before it operates it."""
        return False

    @property
    def is_plain_bool(self) -> bool:
        """Whether the tag is a bool whose commands only set a state, so that `write.queue` applies."""
        is_bool = ValueType.BOOL in {self.value_type(), self.point_type()}
        return is_bool and self.traits().is_repeatable and not self.selects

    @property
    def is_calculated(self) -> bool:
        """Whether the gateway changes the driver's value, so that the driver must not apply any limits."""
        return self.expr is not None or self.convert is not None or self.value_keys() is not None

    @property
    def has_expression(self) -> bool:
        """Whether `expr` or `convert` changes the driver's value."""
        return self.expr is not None or self.convert is not None

    def is_number_array(self) -> bool:
        """Return whether the value is an array of numbers, whose elements `write.min` and `max` limit."""
        return False

    def lane(self) -> Priority:
        """Return `priority` as the `Priority` enum of `gateway.core`."""
        return Priority.ALARM if self.priority == "alarm" else Priority.NORMAL

    def problems(self) -> Iterable[Problem]:
        value_type = self.point_type()
        is_number = value_type in {ValueType.INT, ValueType.FLOAT}
        if self.deadband.percent and self.range is None:
            yield Problem(
                ("deadband",), "a percentage deadband without range", "range: [low, high] on the tag"
            )
        for key in ("range", "deadband"):
            if key in self.model_fields_set and not is_number:
                yield Problem(
                    (key,),
                    f"{key} on a {value_type.value} tag",
                    f"no {key}, because it only applies to numbers",
                )
        if "out_of_range" in self.model_fields_set and self.range is None:
            yield Problem(("out_of_range",), "out_of_range without range", "range: [low, high] on the tag")
        if self.flags and value_type is not ValueType.INT:
            yield Problem(("flags",), f"flags on a {value_type.value} tag", "an integer tag without scale")
        yield from self._calculation_problems()
        if self.native and not self.has_own_native_key:
            yield from native_problems(self.native, self._derived_native_type(), value_type)
        if self.flags and self.labels:
            yield Problem(("flags",), "both flags and enum", "only one of them")
        if self.labels and value_type not in {ValueType.INT, ValueType.BOOL}:
            yield Problem(
                ("enum",), f"enum on a {value_type.value} tag", "an integer tag without scale, or a bool tag"
            )
        if self.alarm is not None:
            is_array = value_type is ValueType.STRUCTURE and self.raw_form().shape
            hint = '; a calculated tag such as {expr: "name[0]"} can watch an element' if is_array else ""
            alarm_problems = self.alarm.validate_for_type(
                value_type, value_range=self.range, labels=self.labels.values(), flags=self.flags.values()
            )
            yield from (
                Problem(("alarm", *problem.path), problem.found, problem.expected + hint)
                for problem in alarm_problems
            )
        if self.write is not None:
            yield from (
                Problem(("write", *problem.path), problem.found, problem.expected)
                for problem in self.write.problems()
            )
            if self.write.enum == "strict" and not self.labels:
                yield Problem(("write", "enum"), "enum: strict without names of values", "enum on the tag")
            for key in ("min", "max"):
                if getattr(self.write, key) is not None and not (is_number or self.is_number_array()):
                    yield Problem(
                        ("write", key),
                        f"{key} on a {value_type.value} tag",
                        f"no {key}, because it only applies to numbers",
                    )

    def _calculation_problems(self) -> Iterable[Problem]:
        if (keys := self.value_keys()) is not None:
            yield from keys.problems(self.raw_form())
            traits = self.device_traits()
            if keys.scale and (
                traits.kind is PointKind.DOUBLE or (self.write and traits.command_kind is PointKind.STEP)
            ):
                found = "scale on a tag whose states or commands are codes"
                yield Problem(("scale",), found, "no scale; a calculated tag can convert the value")
        if self.convert is not None and self.expr is not None:
            yield Problem(("convert",), "both convert and expr", "only one of them")
        if self.convert is not None and self.unit not in {"", self.convert.to}:
            yield Problem(
                ("unit",), f"{self.unit} with convert to {self.convert.to}", "the same unit, or no unit"
            )
        if self.result is not None and self.expr is None:
            yield Problem(("result",), "result without expr", "expr: together with result")
        if self.write is not None and self.write.expr is not None and self.expr is None:
            yield Problem(
                ("write", "expr"), "expr in write without expr on the tag", "expr: on the tag as well"
            )


def has_alarm(model: Tag) -> bool:
    """Return whether a tag has an alarm configured."""
    return model.alarm is not None
