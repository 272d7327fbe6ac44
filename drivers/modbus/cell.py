"""Generate the Python expressions that convert a field's raw `struct` result to its value."""

from __future__ import annotations

from collections.abc import Callable
from fractions import Fraction
from typing import Final, NamedTuple

from drivers.modbus import timestamps
from drivers.modbus.field import SHAPES, DataType, Family, Field, OutOfRangeRule
from drivers.modbus.scale import POWER_MAX, ScalePower, by_power
from gateway.core.encoding.text_codec import codec_of
from gateway.core.quality import BAD, GOOD, INVALID, OUT_OF_RANGE, UNCERTAIN, Quality
from gateway.core.values.scale import Scale, ScaleTable

NOT_A_VALUE: Final = BAD | INVALID
UNCERTAIN_OUT_OF_RANGE: Final = UNCERTAIN | OUT_OF_RANGE
BAD_OUT_OF_RANGE: Final = BAD | OUT_OF_RANGE
_FLOAT_EXACT_INT_MAX: Final = 1 << 53  # a float represents every integer up to this exactly
_NO_MOD10K: Final = 10**18  # error marker, larger than any valid mod10k value


class Check(NamedTuple):
    """A generated check: the failure condition, its negation ("" if checked via a sum), and the quality."""

    bad: str
    good: str
    quality: Quality


class FieldCode:
    """The generated code for one field: preparatory statements, the value expression and validity checks."""

    def __init__(self, column: int, field: Field, raw: str, *, is_reversed: bool, power: str = "") -> None:
        """Generate the code that decodes `field` from the variable named `raw`.

        `is_reversed` means that raw bytes arrive last byte first. `power` names the scale factor's variable.
        """
        self.column: Final = column
        self.prepare: Final[list[str]] = []
        self.checks: Final[list[Check]] = []
        self.finite: str = ""  # name of a float variable whose finiteness is checked together with others
        self.names: Final[dict[str, object]] = {}  # functions that the generated expressions call, by name
        self.value: str = raw
        if field.type.is_bcd:
            self._sentinels(field)  # BCD sentinels are compared with the undecoded register contents
        self._read(field, raw, f"{raw}[::-1]" if is_reversed else raw, "little" if is_reversed else "big")
        if not field.type.is_bcd:
            self._sentinels(field)
        if field.bits is not None:
            low, high = field.bits
            self._assign("f", f"{self.value} >> {low} & {(1 << (high - low + 1)) - 1}")
        if isinstance(field.scale, ScaleTable):
            if field.type.is_float:
                self._finite()
            self._scale_by_table(field.scale)
        elif isinstance(field.scale, ScalePower):
            self._check(
                f"not -{POWER_MAX} <= {power} <= {POWER_MAX}", f"-{POWER_MAX} <= {power} <= {POWER_MAX}"
            )
            self.names["by_power"] = by_power
            self._assign("v", f"by_power({self.value}, {power})")
        elif field.scale is not None:
            self._scale_linear(field.scale, is_float=field.type.is_float)
        if field.type.is_float and not self.finite:
            self._finite()
        self._limit(field)

    @property
    def is_checked(self) -> bool:
        """Whether the value has any validity checks."""
        return bool(self.checks)

    @property
    def checks_finite_only(self) -> bool:
        """Whether the only check is that the value is finite."""
        return bool(self.finite) and len(self.checks) == 1

    # Reading

    def _read(self, field: Field, raw: str, straight: str, endian: str) -> None:
        kind = field.type
        shape = SHAPES.get(kind)
        match kind.family:
            case Family.BOOL:
                self.value = f"{raw} & {1 << (field.bit or 0)} != 0"
            case Family.WHOLE if kind in {DataType.INT24, DataType.UINT24}:
                low = f"{raw} & 0xFFFFFF"
                self._assign("n", low if kind is DataType.UINT24 else f"({low} ^ 0x800000) - 0x800000")
            case Family.WHOLE if shape is not None and shape.code is None:
                self.names["whole"] = int.from_bytes
                self._assign("n", f"whole({raw}, {endian!r}, signed={shape.low < 0})")
            case Family.BCD:
                self.names["bcd"] = _bcd
                self._assign("b", f"bcd({raw})")
                self._check(f"{self.value} < 0", f"{self.value} >= 0")
            case Family.MOD10K:
                self.names["mod10k"] = _mod10k
                self._assign("m", f"mod10k({straight})")
                self._check(f"{self.value} == {_NO_MOD10K}", f"{self.value} != {_NO_MOD10K}")
            case Family.BITS:
                mask = (1 << field.length) - 1
                self.names["whole"] = int.from_bytes
                number = f"whole({raw}, {endian!r})" if field.count == 3 else raw
                self._assign("n", f"{number} & {mask}")
            case Family.TIME:
                self._time(field, raw)
            case Family.STRING:
                name = f"text_{codec_of(field.charset).replace('-', '_')}"
                self.names[name] = _text_decoder(field.charset)
                self._assign("s", f"{name}({raw})")
                self._check_text(field)
            case _:
                pass

    def _time(self, field: Field, raw: str) -> None:
        name = f"read_{field.type.value}"
        self.names[name] = getattr(timestamps, name)
        self._assign("t", f"{name}({raw})")
        if field.type is not DataType.UNIX32:
            self._check(f"{self.value} is None", f"{self.value} is not None")

    def _check_text(self, field: Field) -> None:
        if field.empty_is_invalid:
            self._check(f"not {self.value}", self.value)
        else:
            self._check(f"{self.value} is None", f"{self.value} is not None")

    def _sentinels(self, field: Field) -> None:
        sentinels = field.sentinels()
        if sentinels:
            listed = tuple_text([repr(number) for number in sentinels])
            self._check(f"{self.value} in {listed}", f"{self.value} not in {listed}")
        if field.invalid_from is not None:
            self._check(f"{self.value} >= {field.invalid_from}", f"{self.value} < {field.invalid_from}")

    def _check(self, bad: str, good: str, quality: Quality = NOT_A_VALUE) -> None:
        self.checks.append(Check(bad, good, quality))

    def _finite(self) -> None:
        self.finite = self.value
        self._check(f"{self.value} - {self.value} != 0.0", "")

    def _assign(self, letter: str, expression: str) -> None:
        name = f"{letter}{self.column}"
        self.prepare.append(f"{name} = {expression}")
        self.value = name

    # Scaling

    def _scale_linear(self, scale: Scale, *, is_float: bool) -> None:
        parts = linear_terms(scale, is_float=is_float)
        factor_text, shift_text, divisor_text = map(repr, parts)
        text = self.value
        if parts[0] != 1:
            text += f" * {factor_text}"
        if parts[1]:
            text = f"({text} + {shift_text})"
        if parts[2] != 1:
            text += f" / {divisor_text}"
        self._assign("v", text)

    def _scale_by_table(self, table: ScaleTable) -> None:
        span = f"{table.raw[0]!r} <= {self.value} <= {table.raw[-1]!r}"
        self._check(f"not {span}", span, BAD_OUT_OF_RANGE)
        name = f"table{self.column}"
        self.names[name] = table.value
        self._assign("v", f"{name}({self.value})")

    def _limit(self, field: Field) -> None:
        for limit, bad, good, rule in (
            (field.low, "<", ">=", field.below),
            (field.high, ">", "<=", field.above),
        ):
            if limit is not None and rule is not OutOfRangeRule.GOOD:
                quality = BAD_OUT_OF_RANGE if rule is OutOfRangeRule.BAD else UNCERTAIN_OUT_OF_RANGE
                self._check(f"{self.value} {bad} {limit!r}", f"{self.value} {good} {limit!r}", quality)


def linear_terms(scale: Scale, *, is_float: bool) -> tuple[float, float, float]:
    """Return the terms of (raw * factor + shift) / divisor: floats for a float type, otherwise integers."""
    numerator, shift, denominator = scale.numerator, scale.shift, scale.denominator
    if not is_float:
        return numerator, shift, denominator
    if max(abs(numerator), abs(shift), denominator) > _FLOAT_EXACT_INT_MAX:
        # As floats, these three integers would lose precision or overflow in intermediate results.
        return float(Fraction(numerator, denominator)), float(Fraction(shift, denominator)), 1.0
    return float(numerator), float(shift), float(denominator)


def combined_check_source(cells: list[FieldCode], result: str) -> list[str]:
    """Return source lines that test all cells in one condition and fall back to individual checks."""
    lines = [line for cell in cells for line in cell.prepare]
    conditions = [check.good for cell in cells for check in cell.checks if check.good]
    floats = [cell.finite for cell in cells if cell.finite]
    if floats:
        conditions.append(f"finite({' + '.join(floats)})")
    if not conditions:
        return [*lines, f"return {result}, 0"]
    return [
        *lines,
        f"if {' and '.join(conditions)}:",
        f"    return {result}, 0",
        *per_value_check_source(cells),
    ]


def per_value_check_source(cells: list[FieldCode]) -> list[str]:
    """Return source lines that compute a separate quality for each value."""
    lines: list[str] = []
    values: list[str] = []
    qualities: list[str] = []
    for cell in cells:
        if not cell.is_checked:
            values.append(cell.value)
            qualities.append(str(GOOD))
            continue
        value, quality = f"x{cell.column}", f"q{cell.column}"
        lines.append(f"{value}, {quality} = {cell.value}, {GOOD}")
        for number, check in enumerate(cell.checks):
            outcome = f"{value}, {quality} = None, {check.quality}"
            if not check.quality & BAD:
                outcome = f"{quality} = {check.quality}"
            lines += [f"{'elif' if number else 'if'} {check.bad}:", f"    {outcome}"]
        values.append(value)
        qualities.append(quality)
    # The sum of finite floats can overflow; in that case all individual checks pass.
    lines.append(f"qualities = {tuple_text(qualities)}")
    return [*lines, f"return {tuple_text(values)}, qualities if any(qualities) else {GOOD}"]


def tuple_text(items: list[str]) -> str:
    """Return the Python source of a tuple of `items`."""
    return f"({', '.join(items)}{',' if len(items) == 1 else ''})"


def _bcd(raw: int) -> int:
    """Decode a BCD number. Return -1 if a nibble is not a decimal digit."""
    digits = f"{raw:x}"
    return int(digits) if digits.isdecimal() else -1


def _mod10k(data: bytes) -> int:
    """Decode registers of four decimal digits each, most significant first.

    Return `_NO_MOD10K` if a register is out of range or the signs differ.
    """
    number, is_negative, is_positive = 0, False, False
    for offset in range(0, len(data), 2):
        part = int.from_bytes(data[offset : offset + 2], "big", signed=True)
        is_negative |= part < 0
        is_positive |= part > 0
        if not -10_000 < part < 10_000 or (is_negative and is_positive):
            return _NO_MOD10K
        number = number * 10_000 + part
    return number


def _text_decoder(charset: str) -> Callable[[bytes], str | None]:
    name = codec_of(charset)

    def decode(raw: bytes) -> str | None:
        try:
            return raw.decode(name).rstrip("\0 ")
        except UnicodeDecodeError:
            return None

    return decode
