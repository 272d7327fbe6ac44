"""A map parses its own messages back unchanged, for every value type and every format that
supports commands.
"""

from __future__ import annotations

import functools
import struct
from fractions import Fraction
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.pipeline.translate.binary import FORMS
from gateway.pipeline.translate.commands.command import (
    COMMAND_FORMATS,
    CommandSpec,
    ParsedCommand,
    RejectedCommand,
)
from gateway.pipeline.translate.expressions.expression import Kind, compile_expression
from gateway.pipeline.translate.expressions.expression_inverse import invert
from gateway.pipeline.translate.payload import OBJECT_FORMATS, Format
from gateway.pipeline.translate.rule import RuleSpec
from gateway.pipeline.translate.translator import TranslationMap, Translator, compile_map

TOPIC = "{site}/{area}/{device}/{tag}"
RENAME = (("device", (("p1", "Pump 1"),)), ("tag", (("int", "float"), ("float", "int"))))
LAYOUT = Layout(
    device="p1",
    scan="fast",
    points=[Point(device="p1", tag=kind.value, type=kind, writable=True) for kind in ValueType],
    attributes={"area": "hall"},
)
VALUES: dict[ValueType, st.SearchStrategy[Any]] = {
    ValueType.BOOL: st.booleans(),
    ValueType.INT: st.integers(-(2**63), 2**64 - 1),
    ValueType.FLOAT: st.floats(allow_nan=False, allow_infinity=False),
    ValueType.STRING: st.text(max_size=12),
    ValueType.BYTES: st.binary(max_size=12),
    ValueType.STRUCTURE: st.recursive(
        st.booleans() | st.integers(-(2**53), 2**53) | st.text(max_size=4) | st.none() | st.just(1.5),
        lambda part: st.lists(part, max_size=3) | st.dictionaries(st.text(max_size=3), part, max_size=3),
        max_leaves=5,
    ).filter(lambda made: isinstance(made, list | dict)),
}


def translator(form: Format, *, binary: str = "", match: tuple[str, ...] = ("*/*",)) -> Translator:
    rename = () if form in {Format.SENML, Format.SENML_CBOR} else RENAME
    return compile_map(
        TranslationMap(
            gateway="gw1",
            site="north",
            publish=RuleSpec(
                topic=TOPIC,
                match=match,
                format=form,
                binary=binary,
                rename=rename,
                fields=(("v", "value"),),
            ),
            commands=CommandSpec(topic=TOPIC, match=match, format=form, binary=binary, rename=rename),
        ),
        [LAYOUT],
    )  # fmt: skip


@functools.cache
def binary_translator(form: str) -> Translator:
    return translator(Format.RAW, binary=form, match=("*/bool", "*/int", "*/float"))


TRANSLATORS = {form: translator(form) for form in COMMAND_FORMATS}


def round_trip(compiled: Translator, tag: str, value: Value) -> ParsedCommand | RejectedCommand | None:
    """Publish a value and parse the message as a command.

    Return None if the payload cannot represent the value.
    """
    batch = Batch(
        layout=LAYOUT, values=(value,), columns=(LAYOUT.index[tag],), received_ns=1_700_000_000 * 10**9
    )
    [(topic, payload)] = compiled.forward(batch)
    return compiled.backward(topic, payload) if payload else None


def test_every_two_way_format_is_covered() -> None:
    publish_only = {Format.INFLUX, Format.TEMPLATE}  # these formats have no commands
    assert set(COMMAND_FORMATS) == set(Format) - publish_only


@pytest.mark.parametrize("form", COMMAND_FORMATS)
@given(kind=st.sampled_from(list(ValueType)), data=st.data())
def test_value_round_trips(form: Format, kind: ValueType, data: st.DataObject) -> None:
    value = data.draw(VALUES[kind])
    parsed = round_trip(TRANSLATORS[form], kind.value, value)
    if parsed is None:
        assert form is Format.RAW
        assert value in (
            "",
            b"",
        )  # `raw` cannot represent an empty string: an empty payload means a bad value
        return
    assert isinstance(parsed, ParsedCommand), parsed
    assert (parsed.device, parsed.tag) == ("p1", kind.value)
    assert repr(parsed.value) == repr(value)


@pytest.mark.slow
@pytest.mark.parametrize("form", FORMS)
@given(kind=st.sampled_from([ValueType.BOOL, ValueType.INT, ValueType.FLOAT]), data=st.data())
def test_binary_numbers_round_trip(form: str, kind: ValueType, data: st.DataObject) -> None:
    """A value that does not fit is published as bad, never truncated.

    Floats are rounded to the precision of the type.
    """
    compiled = binary_translator(form)
    small = st.integers(-300, 300).map({ValueType.FLOAT: float, ValueType.INT: int}.get(kind, bool))
    value = data.draw(VALUES[kind] | small)
    parsed = round_trip(compiled, kind.value, value)
    if parsed is None:
        assert not fits(form, value)
        return
    assert isinstance(parsed, ParsedCommand), parsed
    assert type(parsed.value) is type(value)
    if form.startswith("float32"):
        assert FORMS[form].pack(parsed.value) == FORMS[form].pack(value)
    else:
        assert parsed.value == value


def fits(form: str, value: float) -> bool:
    try:
        payload = FORMS[form].pack(value if "float" in form else int(value))
    except (struct.error, OverflowError):
        return False
    return ("float" in form and isinstance(value, float)) or FORMS[form].unpack(payload)[0] == value


@pytest.mark.slow
@pytest.mark.parametrize("form", COMMAND_FORMATS)
@given(
    raw=st.integers(-(2**31), 2**31 - 1),
    factor=st.fractions(Fraction(1, 1000), 1000, max_denominator=1000),
    offset=st.decimals(-1000, 1000, places=3),
)
def test_register_value_round_trips_through_scaling(
    form: Format, raw: int, factor: Fraction, offset: Any
) -> None:
    """Register → engineering value → message → command → register."""
    scale = compile_expression(
        f"value * {factor.numerator} / {factor.denominator} + {offset}", value=Kind.INT
    )
    back = invert(scale, into=ValueType.INT)
    assert back is not None
    parsed = round_trip(TRANSLATORS[form], "float", float(scale.call(raw)))
    assert isinstance(parsed, ParsedCommand)
    assert back(parsed.value) == raw


@pytest.mark.parametrize("form", [form for form in COMMAND_FORMATS if form in OBJECT_FORMATS])
@given(
    labels=st.dictionaries(st.integers(-5, 300), st.text(min_size=1, max_size=5), min_size=1), data=st.data()
)
def test_labels_round_trip(form: Format, labels: dict[int, str], data: st.DataObject) -> None:
    """This holds for unique labels. An ambiguous label is rejected."""
    point = Point(device="p1", tag="mode", type=ValueType.INT, labels=tuple(labels.items()), writable=True)
    layout = Layout(device="p1", scan="", points=[point])
    publish = RuleSpec(topic="{device}/{tag}", format=form, fields=(("v", "label"),))
    commands = CommandSpec(topic="{device}/{tag}", format=form)
    compiled = compile_map(TranslationMap(gateway="", site="", publish=publish, commands=commands), [layout])
    value = data.draw(st.sampled_from(sorted(labels)))
    [message] = compiled.forward(Batch(layout=layout, values=(value,), received_ns=0))
    parsed = compiled.backward(*message)
    if list(labels.values()).count(labels[value]) == 1:
        assert isinstance(parsed, ParsedCommand), parsed
        assert parsed.value == value
    else:
        assert isinstance(parsed, RejectedCommand)
        assert "expected the number" in parsed.reason


@given(st.sampled_from(sorted(TRANSLATORS, key=str)), st.sampled_from(list(ValueType)), st.data())
def test_a_replay_gives_the_same_bytes(form: Format, kind: ValueType, data: st.DataObject) -> None:
    """The map is compiled again, as after a restart."""
    value = data.draw(VALUES[kind] | st.none())
    batch = Batch(
        layout=LAYOUT, values=(value,), columns=(LAYOUT.index[kind.value],), received_ns=5, epoch=1, seq=2
    )
    assert translator(form).forward(batch) == TRANSLATORS[form].forward(batch)
