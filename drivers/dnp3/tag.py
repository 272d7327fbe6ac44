"""The configuration model of a DNP3 tag: one point of an outstation, and how it is controlled."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, ClassVar, Literal

from pydantic import Field

from drivers.dnp3.dialect import Dnp3Dialect
from drivers.dnp3.point_address import PointAddress, PointAddressField
from drivers.dnp3.quality import Flags
from drivers.dnp3.wire.terms import Flag
from gateway.config.form_hints import FormHints
from gateway.config.model import Model, Name
from gateway.config.parsing.table_dialect import Dialect
from gateway.config.switchgear_tag import SwitchgearTag
from gateway.config.tag import Write
from gateway.config.values import Duration
from gateway.core.errors import Problem
from gateway.core.point import ValueType
from gateway.core.values.point_kind import PointTraits
from gateway.core.values.raw_conversion import ValueForm, integers_of


class Pulse(Model):
    """The control relay output block (g12v1) that is sent to a binary output for a value."""

    op: Literal["latch_on", "latch_off", "pulse_on", "pulse_off"] = Field(description="Operation.")
    tcc: Literal["none", "close", "trip"] = Field(
        "none", description="Trip-close code, for outputs with two coils."
    )
    count: int = Field(1, ge=1, le=255, description="Number of pulses.")
    on_ns: Annotated[int, Duration("0s", "1h")] = Field(
        "100ms", validate_default=True, alias="on_time", description="On time of each pulse."
    )
    off_ns: Annotated[int, Duration("0s", "1h")] = Field(
        "100ms", validate_default=True, alias="off_time", description="Off time after each pulse."
    )
    clear: bool = Field(False, description="Whether to cancel the output's pending operations first.")


class Dnp3Write(Write):
    """How an output is controlled."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("mode",),
        groups={"Output": ("at", "off_at", "size", "shown_by", "on", "off")},
        labels={"at": "Command address", "off_at": "Address for off"},
        help={
            "on": "For a binary output: the control that switches on. Default: latch on.",
            "off": "For a binary output: the control that switches off. Default: latch off.",
        },
    )

    at: PointAddressField | None = Field(
        None,
        description="For a binary or double-bit input: the binary output that commands it, such as `bo:0`.",
    )
    off_at: PointAddressField | None = Field(
        None,
        description="Binary output that gets the control for off, while `write.at` gets that for on. Both "
        "are then `{op: pulse_on}` by default.",
    )
    mode: Literal["direct", "sbo", "direct_no_ack"] = Field(
        "direct",
        description="direct: operate immediately; sbo: select, then operate; direct_no_ack: operate without "
        "a response.",
    )
    on: Pulse | None = Field(
        None, description="For a binary output: the control sent for true. Default: `{op: latch_on}`."
    )
    off: Pulse | None = Field(
        None, description="For a binary output: the control sent for false. Default: `{op: latch_off}`."
    )
    size: Literal["int16", "int32", "float32", "float64"] | None = Field(
        None,
        description="For an analog output: the data type that is sent. Default: float32, or int32 if the tag "
        "has type: int.",
    )
    shown_by: Name | None = Field(
        None,
        description="With verify: the feedback tag of the same device, such as the breaker's position. "
        "Default: the output's own status.",
    )

    @property
    def outputs(self) -> dict[str, PointAddress]:
        """The separate command addresses, by key."""
        return {key: at for key, at in (("at", self.at), ("off_at", self.off_at)) if at is not None}

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        for key, address in self.outputs.items():
            if address.family.key != "bo":
                yield Problem((key,), str(address), "a binary output, such as bo:0")
        if self.off_at is not None and self.at in {None, self.off_at}:
            found = f"off_at {self.off_at} with {f'at {self.at}' if self.at else 'no at'}"
            yield Problem(("off_at",), found, "two different outputs in write.at and write.off_at")
        for key, control in (("on", self.on), ("off", self.off)):
            if self.off_at is not None and control is not None and control.op.startswith("latch"):
                expected = "a pulse: a latch would leave both outputs on"
                yield Problem((key, "op"), f"{control.op} with off_at", expected)
        if self.shown_by is not None and self.verify == "none":
            yield Problem(("shown_by",), "shown_by without verify", "verify: readback, or no shown_by")


class Dnp3Tag(SwitchgearTag):
    """One point of an outstation."""

    sends_backlog_first: ClassVar[bool] = True
    table_dialect: ClassVar[Dialect] = Dnp3Dialect()
    form_hints: ClassVar[FormHints] = FormHints(
        common=("at", "type"),
        examples={"at": "ai:0"},
        groups={"Events": ("event_class", "event_deadband", "suppress_intermediate")},
        hidden=("scan",),
    )

    at: PointAddressField = Field(
        description="Point type and 0-based index: `bi:4` binary input, `dbi` double-bit input, `bo` binary "
        "output, `ctr` counter, `fctr` frozen counter, `ai` analog input, `fai` frozen analog input, `ao` "
        "analog output, `os` octet string; `boc` and `aoc`: the last command to a binary or analog output, "
        "from any master."
    )
    type: Literal["float", "int", "string", "bytes"] | None = Field(
        None,
        description="int: round an analog value to an integer; bytes: keep an octet string as bytes. "
        "Default: float and string.",
    )
    event_class: int | None = Field(
        None,
        ge=0,
        le=3,
        description="Event class to assign to the point, or 0 for none. Default: as configured in the "
        "outstation.",
    )
    event_deadband: float | None = Field(
        None,
        ge=0,
        description="Deadband to write for an analog input, in the outstation's counts. Default: as "
        "configured in the outstation.",
    )
    write: Dnp3Write | None = Field(
        None, description="Makes the tag writable; without it the tag is read-only."
    )

    def value_type(self) -> ValueType:
        value_type = self.at.family.value_type if self.type is None else ValueType(self.type)
        return ValueType.BYTES if self.encoding and value_type is ValueType.STRING else value_type

    def raw_form(self) -> ValueForm:
        """Include the integers of `write.size` for a float, so that a scaled write is rounded to them."""
        form, size = super().raw_form(), None if self.write is None else self.write.size
        if form.type is not ValueType.FLOAT or size not in {"int16", "int32"}:
            return form
        return form._replace(integers=integers_of(16 if size == "int16" else 32, is_signed=True))

    def device_traits(self) -> PointTraits:
        family, write = self.at.family, self.write
        controls = [] if write is None else [item for item in (write.on, write.off) if item is not None]
        has_two_outputs = write is not None and write.off_at is not None
        has_two_coils = has_two_outputs or any(control.tcc != "none" for control in controls)
        is_pulsed = any(control.op in {"pulse_on", "pulse_off"} for control in controls)
        return PointTraits(
            type=self.value_type(),
            kind=family.kind,
            command_kind=family.kind,
            can_pulse=family.key == "bo" and write is not None and not has_two_coils,
            is_repeatable=not (has_two_coils or is_pulsed or (family.key == "dbi" and write is not None)),
        )

    @property
    def selects(self) -> bool:
        """Whether every command is sent as select-before-operate."""
        return self.write is not None and self.write.mode == "sbo"

    @property
    def is_switch(self) -> bool:
        return super().is_switch or self.selects or bool(self.write and self.write.outputs)

    @property
    def shows_position(self) -> bool:
        return not self.reads_output()

    def reads_output(self) -> bool:
        return self.write is None or not self.write.outputs

    @property
    def jump_flags(self) -> int:
        return int(Flag.ROLLOVER | Flag.DISCONTINUITY) if self.at.family.flags is Flags.COUNTER else 0

    def place(self) -> str:
        return str(self.at)

    def field_address(self) -> str:
        outputs = {} if self.write is None else self.write.outputs
        words = {"at": "write", "off_at": "off"}
        return " ".join([str(self.at), *(f"{words[key]} {at}" for key, at in outputs.items())])

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if "scan" in self.model_fields_set:
            expected = "no scan: events are polled by class; use read: on the device to poll ranges"
            yield Problem(("scan",), f"scan {self.scan}", expected)
        default_type, family = self.at.family.value_type, self.at.family
        of_text = {ValueType.STRING: ("string", "bytes"), ValueType.FLOAT: ("float", "int")}
        if self.type is not None and self.type not in of_text.get(default_type, ()):
            yield Problem(
                ("type",),
                f"type {self.type} for {family.with_article}",
                f"no type: it is {default_type.value}",
            )
        if self.event_class is not None and not family.static:
            yield Problem(("event_class",), f"event_class for {family.with_article}", "a readable point")
        if self.event_deadband is not None and family.key != "ai":
            yield Problem(("event_deadband",), f"event_deadband for {family.with_article}", "an analog input")
        if self.write is not None:
            yield from self._write_problems(self.write)

    def _write_problems(self, write: Dnp3Write) -> Iterable[Problem]:
        family = self.at.family
        is_input = family.key in {"bi", "dbi"}
        if not family.command and not (is_input and write.outputs):
            expected = "no write: only bo and ao can be controlled"
            if is_input:
                expected += ", or write.at with the output that commands this input"
            yield Problem(("write",), f"write for {family.with_article}", expected)
            return
        misplaced = {"bo": ("size", "at", "off_at"), "ao": ("on", "off", "at", "off_at")}.get(
            family.key, ("size",)
        )
        for key in misplaced:
            if getattr(write, key) is not None:
                yield Problem(("write", key), f"{key} for {family.with_article}", f"no {key}")
        if (
            write.mode == "direct_no_ack"
            and write.verify == "none"
            and "verify" not in write.model_fields_set
        ):
            expected = "verify: readback, or an explicit verify: none"
            yield Problem(("write", "mode"), "direct_no_ack without any confirmation of success", expected)
