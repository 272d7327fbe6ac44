"""What a map sends it understands again, unchanged: every type of value, every format that has a way back."""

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
from gateway.pipeline.translate.command import COMMAND_FORMATS, CommandSpec, ParsedCommand, Refusal
from gateway.pipeline.translate.expression import Kind, compile_expression
from gateway.pipeline.translate.expression_inverse import invert
from gateway.pipeline.translate.payload import OBJECTS, Format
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
def of_bytes(form: str) -> Translator:
    return translator(Format.RAW, binary=form, match=("*/bool", "*/int", "*/float"))


TRANSLATORS = {form: translator(form) for form in COMMAND_FORMATS}


def there_and_back(made: Translator, tag: str, value: Value) -> ParsedCommand | Refusal | None:
    """None where there is no payload that means the value."""
    batch = Batch(
        layout=LAYOUT, values=(value,), columns=(LAYOUT.index[tag],), received_ns=1_700_000_000 * 10**9
    )
    [(topic, payload)] = made.forward(batch)
    return made.backward(topic, payload) if payload else None


def test_every_format_is_here() -> None:
    one_way = {Format.INFLUX, Format.TEMPLATE}  # lines and texts are for readers, not for devices
    assert set(COMMAND_FORMATS) == set(Format) - one_way


@pytest.mark.parametrize("form", COMMAND_FORMATS)
@given(kind=st.sampled_from(list(ValueType)), data=st.data())
def test_a_message_read_back_is_the_value(form: Format, kind: ValueType, data: st.DataObject) -> None:
    value = data.draw(VALUES[kind])
    found = there_and_back(TRANSLATORS[form], kind.value, value)
    if found is None:
        assert form is Format.RAW
        assert value in (
            "",
            b"",
        )  # `raw` has no word for an empty text: nothing is what it says of a bad value
        return
    assert isinstance(found, ParsedCommand), found
    assert (found.device, found.tag) == ("p1", kind.value)
    assert repr(found.value) == repr(value)


@pytest.mark.parametrize("form", FORMS)
@given(kind=st.sampled_from([ValueType.BOOL, ValueType.INT, ValueType.FLOAT]), data=st.data())
def test_numbers_as_bytes(form: str, kind: ValueType, data: st.DataObject) -> None:
    """What does not fit is said as bad, never cut; floats are as near as the type is."""
    made = of_bytes(form)
    small = st.integers(-300, 300).map({ValueType.FLOAT: float, ValueType.INT: int}.get(kind, bool))
    value = data.draw(VALUES[kind] | small)
    found = there_and_back(made, kind.value, value)
    if found is None:
        assert not fits(form, value)
        return
    assert isinstance(found, ParsedCommand), found
    assert type(found.value) is type(value)
    if form.startswith("float32"):
        assert FORMS[form].pack(found.value) == FORMS[form].pack(value)
    else:
        assert found.value == value


def fits(form: str, value: float) -> bool:
    try:
        payload = FORMS[form].pack(value if "float" in form else int(value))
    except (struct.error, OverflowError):
        return False
    return ("float" in form and isinstance(value, float)) or FORMS[form].unpack(payload)[0] == value


@pytest.mark.parametrize("form", COMMAND_FORMATS)
@given(
    raw=st.integers(-(2**31), 2**31 - 1),
    factor=st.fractions(Fraction(1, 1000), 1000, max_denominator=1000),
    offset=st.decimals(-1000, 1000, places=3),
)
def test_what_a_device_holds_comes_back_through_scaling(
    form: Format, raw: int, factor: Fraction, offset: Any
) -> None:
    """Register → engineering value → message → command → register."""
    scale = compile_expression(
        f"value * {factor.numerator} / {factor.denominator} + {offset}", value=Kind.INT
    )
    back = invert(scale, into=ValueType.INT)
    assert back is not None
    found = there_and_back(TRANSLATORS[form], "float", float(scale.call(raw)))
    assert isinstance(found, ParsedCommand)
    assert back(found.value) == raw


@pytest.mark.parametrize("form", [one for one in COMMAND_FORMATS if one in OBJECTS])
@given(
    labels=st.dictionaries(st.integers(-5, 300), st.text(min_size=1, max_size=5), min_size=1), data=st.data()
)
def test_texts_of_numbers_are_read_back(form: Format, labels: dict[int, str], data: st.DataObject) -> None:
    """Where they tell the numbers apart; else the command says so."""
    point = Point(device="p1", tag="mode", type=ValueType.INT, labels=tuple(labels.items()), writable=True)
    layout = Layout(device="p1", scan="", points=[point])
    publish = RuleSpec(topic="{device}/{tag}", format=form, fields=(("v", "label"),))
    commands = CommandSpec(topic="{device}/{tag}", format=form)
    made = compile_map(TranslationMap(gateway="", site="", publish=publish, commands=commands), [layout])
    value = data.draw(st.sampled_from(sorted(labels)))
    [message] = made.forward(Batch(layout=layout, values=(value,), received_ns=0))
    found = made.backward(*message)
    if list(labels.values()).count(labels[value]) == 1:
        assert isinstance(found, ParsedCommand), found
        assert found.value == value
    else:
        assert isinstance(found, Refusal)
        assert "expected the number" in found.reason


@given(st.sampled_from(sorted(TRANSLATORS, key=str)), st.sampled_from(list(ValueType)), st.data())
def test_a_replay_gives_the_same_bytes(form: Format, kind: ValueType, data: st.DataObject) -> None:
    """Compiled anew, as after a restart."""
    value = data.draw(VALUES[kind] | st.none())
    batch = Batch(
        layout=LAYOUT, values=(value,), columns=(LAYOUT.index[kind.value],), received_ns=5, epoch=1, seq=2
    )
    assert translator(form).forward(batch) == TRANSLATORS[form].forward(batch)
