"""Templates: their output, their restrictions, and that none can run for long or escape the sandbox."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.quality import BAD, COMM_LOST
from gateway.pipeline.translate import template_text
from gateway.pipeline.translate.errors import RuleError
from gateway.pipeline.translate.payload import Format
from gateway.pipeline.translate.plans.plan import Plan, compile_rule
from gateway.pipeline.translate.rule import RuleSpec
from gateway.pipeline.translate.template_text import OUTPUT_CHARACTERS_MAX, TemplateError, compile_text
from tests.support.declared_limits import reaches
from tests.support.loaded_modules import assert_not_loaded, modules_loaded_by

LAYOUT = Layout(
    device="p1",
    scan="fast",
    points=[
        Point(device="p1", tag="speed", type=ValueType.FLOAT, unit="rpm"),
        Point(
            device="p1", tag="mode", type=ValueType.INT, labels=((1, "auto"),), attributes=(("area", "h2"),)
        ),
        Point(device="p1", tag="name", type=ValueType.STRING),
    ],
    attributes={"area": "h1"},
)


def plan(template: str, topic: str = "{device}/{tag}") -> Plan:
    compiled = compile_rule(
        RuleSpec(topic=topic, format=Format.TEMPLATE, template=template), LAYOUT, gateway="gw1", site="north"
    )
    assert compiled is not None
    return compiled


def texts(compiled: Plan, *values: Value, **columns: Any) -> list[str]:
    fields: dict[str, Any] = {
        "layout": LAYOUT,
        "values": values,
        "received_ns": 5 * 10**9,
        "epoch": 3,
        "seq": 4,
    }
    batch = Batch(**(fields | columns))
    return [payload.decode() for _, payload in compiled.messages(batch)]


def test_values_are_written_as_raw_writes_them() -> None:
    compiled = plan(
        "{{ tag }}={{ value }}{{ unit }} {{ label or '' }} {{ attributes.area }} {{ time_origin }}"
    )
    assert texts(compiled, 0.1, 1, "ä") == [
        "speed=0.1rpm  h1 gateway", "mode=1 auto h2 gateway", "name=ä  h1 gateway",
    ]  # fmt: skip
    assert texts(plan("{{ value }}"), float("nan"), 2**64 - 1, None, quality=(0, 0, BAD | COMM_LOST)) == [
        "", "18446744073709551615", "",
    ]  # fmt: skip
    assert texts(plan("{{ value|tojson }}"), 1.5, 1, 'a"b') == ["1.5", "1", '"a\\"b"']


def test_batch_message_has_its_points_and_its_values_by_tag() -> None:
    compiled = plan(
        "{{ values.speed|default('-') }}|{% for p in points %}{{ loop.index }}{{ p.tag }},{% endfor %}", "x"
    )
    assert texts(compiled, 1.5, 1, "a") == ["1.5|1speed,2mode,3name,"]
    assert texts(compiled, 1, columns=(1,)) == ["-|1mode,"]
    assert texts(compiled, columns=()) == []


@pytest.mark.parametrize(
    ("template", "found"),
    [
        ("{{ valeu }}", "the name 'valeu', expected one of attributes, cause, device,"),
        ("{{ valeu }}", "(did you mean 'value'?)"),
        ("{{ 5 / value if tag != 'name' and value is not none }}", "division by zero for values that are 0"),
        (
            "{{ value + 1 if tag == 'speed' else '' }}",
            "none + int: arithmetic requires numbers for bad values",
        ),
        ("{{ value ", "unexpected end of template"),
        ("a\n\n{% for x in value %}", "(line 3 of the template)"),
        ("{{ 1 / 0 }}", "division by zero"),
    ],
)
def test_template_that_fails_for_ordinary_values_is_rejected_at_compile_time(
    template: str, found: str
) -> None:
    with pytest.raises(RuleError) as caught:
        plan(template)
    assert caught.value.problems[0].path == ("template",)
    assert found in str(caught.value)


def test_value_that_may_be_absent_is_rejected_at_compile_time() -> None:
    with pytest.raises(RuleError, match=r"has no attribute 'speed' for a change of name.* default"):
        plan("{{ values.speed }}", "{device}")


@reaches("gateway.pipeline.translate.template_text.TEMPLATE_CHARACTERS_MAX")
@pytest.mark.parametrize(
    "template",
    [
        "{% for a in x %}{% for b in x %}{% endfor %}{% endfor %}",
        "{% for a in x recursive %}{{ loop(a) }}{% endfor %}",
        "{{ range(10) }}", "{% set a = 1 %}", "{% macro m() %}{% endmacro %}", "{% include 'x' %}",
        "{% import 'x' as y %}", "{% extends 'x' %}", "{% block a %}{% endblock %}", "{{ x.items() }}",
        "{{ 9 ** 9 ** 9 }}", "{{ 'a' ~ 'b' }}", "{{ x[1:] }}", "{{ {} }}", "{{ x|replace('a', 'aa') }}",
        "{{ x|center(999999999) }}", "{{ '%99999999d'|format(1) }}", "{{ x|attr('y') }}",
        "{{ x|map('upper') }}", "{{ self }}", "{% with a=1 %}{% endwith %}",
        "{% filter upper %}a{% endfilter %}", "{{ x is callable }}",
        "a" * (template_text.TEMPLATE_CHARACTERS_MAX + 1), "{{" + "(" * 2000 + "1" + ")" * 2000 + "}}",
    ],
)  # fmt: skip
def test_constructs_that_could_run_long_or_escape_are_rejected(template: str) -> None:
    with pytest.raises(TemplateError):
        compile_text(template)


@pytest.mark.parametrize(
    "template",
    [
        "{{ x * 999999999 }}", "{{ 999999999 * x }}", "{{ x % 1 }}", "{{ x + x }}", "{{ [1] * 999999999 }}",
        "{{ x.__class__ }}", "{{ x['__class__'] }}", "{{ x.upper }}", "{{ d.keys }}", "{{ d.a.b }}",
        "{{ big" + " * big" * 40 + " }}", "{{ [x, x]|join(x, x) }}",
    ],
)  # fmt: skip
def test_strings_cannot_be_expanded_and_python_attributes_are_hidden(template: str) -> None:
    with pytest.raises(TemplateError):
        compile_text(template)({"x": "%9d", "d": {"a": 1}, "big": 2**63})


@reaches("gateway.pipeline.translate.template_text.OUTPUT_CHARACTERS_MAX")
def test_output_length_is_limited() -> None:
    write = compile_text("{% for p in points %}" + "x" * 10_000 + "{% endfor %}")
    assert len(write({"points": [1] * 100})) == 1_000_000
    with pytest.raises(TemplateError, match=str(OUTPUT_CHARACTERS_MAX)):
        write({"points": range(10**9)})
    with pytest.raises(TemplateError, match="a string of 2002000 characters"):
        compile_text("{{ x|join(y) }}")({"x": ["a"] * 2000, "y": "b" * 1000})


PIECES = st.sampled_from(
    "{{ }} {% %} for p in points endfor if endif else value values . | ( ) [ ] ' \" + * ** % - / // ~ 9 "
    "9999999999 join tojson length int round sum default _ __class__ loop index , = == is none defined not "
    "and or a {# #} \n".split(" ")
)  # fmt: skip


@given(st.lists(PIECES, max_size=25))
def test_any_text_renders_or_raises_template_error(pieces: list[str]) -> None:
    names = {"value": 9, "values": {"a": "text"}, "points": [{"tag": "a", "value": None}] * 3, "a": "a" * 100}
    for text in (" ".join(pieces), "{{ " + " ".join(pieces) + " }}"):
        try:
            written = compile_text(text)(names)
        except TemplateError:
            continue
        assert len(written) <= 4 * OUTPUT_CHARACTERS_MAX
        assert b" at 0x" not in written  # the same bytes in every process


def test_jinja_is_loaded_only_if_a_template_is_used() -> None:
    assert_not_loaded(["jinja2"], modules_loaded_by("import gateway.pipeline.translate.translator"))
