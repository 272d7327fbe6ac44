"""The document engine: what a map can express, what is rejected, and that no document content leaks into
errors.
"""

from __future__ import annotations

import json
from decimal import Decimal
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.core.documents.document import ABSENT, DOCUMENT_BYTES_MAX, Document
from gateway.pipeline.translate.documents import document
from gateway.pipeline.translate.documents.document import DocumentTranslator, compile_document_map
from gateway.pipeline.translate.documents.document_spec import (
    DocumentSpec,
    FieldSpec,
    Form,
    OutputSpec,
    SetSpec,
)
from gateway.pipeline.translate.documents.json_document import KIND
from gateway.pipeline.translate.errors import RuleError
from tests.support.declared_limits import reaches

SECRET = "Johnson"


def test_topic_with_a_site_placeholder_works_without_a_site() -> None:
    spec = DocumentSpec(
        type="json", fields=(FieldSpec(name="a", at="a"),), outputs=(OutputSpec(topic="x/{site}"),)
    )
    compiled = compile_document_map(spec, {"json": KIND}, gateway="gw", site="")
    assert [output.topic for output in compiled.forward(Document.of("json", b'{"a": 1}'))] == [b"x/site"]


def translator(*outputs: OutputSpec, **changes: Any) -> DocumentTranslator:
    fields = (
        FieldSpec(name="name", at="patient.name"),
        FieldSpec(name="code", at="results.code", values=(("A", "alpha"), ("B", "beta"))),
        FieldSpec(name="v", at="results.value", form=Form.NUMBER, when=(("results.type", ("number",)),)),
        FieldSpec(name="text", at="results.value", when=(("results.type", ("text",)),)),
    )
    spec = DocumentSpec(
        type="json", each="results", fields=fields, outputs=outputs or (OutputSpec(topic="lab/{code}"),)
    )
    return compile_document_map(
        DocumentSpec(**{**{f: getattr(spec, f) for f in spec.__struct_fields__}, **changes}),
        {"json": KIND}, gateway="gw", site="north",
    )  # fmt: skip


def message(*results: dict[str, Any], name: Any = SECRET) -> Document:
    return Document.of("json", json.dumps({"patient": {"name": name}, "results": results}).encode())


def translate(compiled: DocumentTranslator, source: Document) -> list[tuple[str, str]]:
    return [(topic.decode(), (out.data or b"").decode()) for topic, out in compiled.forward(source)]


def test_each_part_becomes_a_message_with_its_own_and_the_shared_fields() -> None:
    source = message(
        {"code": "A", "type": "number", "value": 1.5}, {"code": "B", "type": "text", "value": "x"}
    )
    assert translate(translator(), source) == [
        ("lab/alpha", '{"name":"Johnson","code":"alpha","v":1.5}'),
        ("lab/beta", '{"name":"Johnson","code":"beta","text":"x"}'),
    ]


def test_numbers_keep_every_digit() -> None:
    raw = b'{"patient":{},"results":[{"code":"A","type":"number","value":0.10}]}'
    assert translate(translator(), Document.of("json", raw)) == [("lab/alpha", '{"code":"alpha","v":0.10}')]
    source = message({"code": "A", "type": "number", "value": "12345678901234567890.10"}, name=None)
    assert translate(translator(), source)[0][1] == '{"name":null,"code":"alpha","v":12345678901234567890.10}'


def test_entry_without_its_field_is_omitted_and_the_first_available_wins() -> None:
    output = OutputSpec(
        topic="{gateway}/{site}/{code}",
        sets=(
            SetSpec(at="kind", text="result"),
            SetSpec(at="list[0].who", text="{name}!"),
            SetSpec(at="unit", text="V", needs="v"),
            SetSpec(at="value", text="{v}"),
            SetSpec(at="value", text="{text}"),
            SetSpec(at="is_new", text=True),
        ),
    )
    source = message(
        {"code": "A", "type": "text", "value": "x"}, {"code": "A", "type": "number", "value": 1}, name=None
    )
    assert translate(translator(output), source) == [
        ("gw/north/alpha", '{"kind":"result","list":[{"who":"!"}],"value":"x","is_new":true}'),
        ("gw/north/alpha", '{"kind":"result","list":[{"who":"!"}],"unit":"V","value":1,"is_new":true}'),
    ]


def test_when_restricts_a_map_to_matching_documents() -> None:
    compiled = translator(when=(("patient.name", ("Doe",)),))
    assert compiled.forward(message({"code": "A"})) == []
    assert len(compiled.forward(message({"code": "A"}, name="Doe"))) == 1


def test_when_can_match_a_prefix() -> None:
    compiled = translator(when=(("results.quality", ("good*", "*", "")),))
    qualities = ["good", "good/substituted", "*", "uncertain/stale", "bad", None]
    several = [
        {"code": "A", "type": "text", "value": number, "quality": quality}
        for number, quality in enumerate(qualities)
    ]
    assert [json.loads(text)["text"] for _, text in translate(compiled, message(*several))] == [0, 1, 2, 5]


def test_map_can_require_at_least_one_of_several_fields() -> None:
    compiled = translator(one_of=("v", "text"))
    empty, other = {"code": "A", "type": "none"}, {"code": "A", "type": "number", "value": None}
    assert compiled.forward(message(empty, other)) == []
    assert not compiled.applies_to(message(empty, other).data)
    assert compiled.applies_to(message(empty, {"code": "B", "type": "text", "value": "x"}).data)
    with pytest.raises(RuleError, match="found no field 'texts', expected one of name, code, v, text"):
        translator(one_of=("texts",))


@pytest.mark.parametrize(
    ("one", "expected_text"),
    [
        (message({"code": SECRET}), "results.code: expected one of A, B"),
        (message({"code": "A", "type": "number", "value": SECRET}), "results.value: expected a number"),
        (message({"code": "A"}, name={"family": SECRET}), "patient.name: expected a value, not an object"),
        (Document.of("json", SECRET.encode()), "found invalid JSON, expected a JSON object"),
        (Document.of("json", b'"Johnson"'), "found another JSON type, expected an object"),
        (Document.of("json", b'{"results": "Johnson"}'), "results: expected a list"),
        (Document.of("json", b'{"a":' * 5000), "found invalid JSON"),
    ],
)
def test_rejection_names_the_field_path_but_no_document_content(one: Document, expected_text: str) -> None:
    with pytest.raises(ValueError, match=expected_text) as error:
        translator().forward(one)
    assert SECRET not in str(error.value)


def test_invalid_topic_is_rejected_without_revealing_it() -> None:
    compiled = translator(OutputSpec(topic="lab/{name}"))
    with pytest.raises(ValueError, match="values that are valid in a topic: name") as error:
        compiled.forward(message({"code": "A"}, name=f"{SECRET}/#"))
    assert SECRET not in str(error.value)
    assert error.value.__suppress_context__


def test_repr_never_shows_document_content() -> None:
    source = message({"code": "A"})
    assert SECRET not in repr(source) + str(source) + repr([source]) + f"{translator().forward(source)!r}"
    assert source.digest[:12] in repr(source)


@reaches("gateway.pipeline.translate.documents.document.MESSAGES_MAX")
def test_oversized_document_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(ValueError, match="bytes, expected"):
        translator().forward(Document(type="json", digest="", size_bytes=DOCUMENT_BYTES_MAX + 1, data=b"{}"))
    with pytest.raises(ValueError, match="in memory"):
        translator().forward(Document(type="json", digest="", size_bytes=2, spool="7"))
    monkeypatch.setattr(document, "MESSAGES_MAX", 2)
    with pytest.raises(ValueError, match="found 3 parts, expected at most 2"):
        translator().forward(message(*[{"code": "A"}] * 3))


def setting(*sets: SetSpec) -> tuple[OutputSpec]:
    return (OutputSpec(topic="a", sets=sets),)


@pytest.mark.parametrize(
    ("outputs", "changes", "expected_text"),
    [
        ((), {"type": "hl7v3"}, "type: found documents of type 'hl7v3', expected json"),
        ((), {"fields": (FieldSpec(name="a", at="b..c"),)}, "fields.a: found 'b..c', expected a field path"),
        ((OutputSpec(topic="a/{nam}"),), {}, "did you mean 'name'"),
        ((OutputSpec(topic="a/+"),), {}, "an MQTT topic name"),
        (setting(SetSpec(at="x", text="{nam}")), {}, "write.0.set.x: found no field 'nam'"),
        (setting(SetSpec(at="x", text="y", needs="z")), {}, "found no field 'z'"),
        (setting(SetSpec(at="x", text="1"), SetSpec(at="x.y", text="1")), {}, "found x twice, or as a value"),
        (setting(SetSpec(at="x[0]", text="1"), SetSpec(at="x.y", text="1")), {}, "x as a list and"),
    ],
)  # fmt: skip
def test_invalid_map_is_rejected_with_its_location(outputs: Any, changes: Any, expected_text: str) -> None:
    with pytest.raises(RuleError) as error:
        translator(*outputs, **changes)
    assert expected_text in str(error.value)


NAMES = st.from_regex(r"[a-z]{1,3}(\[[0-2]\])?(\.[a-z]{1,3}){0,2}", fullmatch=True)
LEAVES = st.none() | st.booleans() | st.text(max_size=9) | st.integers(-(2**53), 2**53)


@given(st.dictionaries(NAMES, LEAVES, max_size=6))
def test_value_written_to_a_json_path_is_read_back(values: dict[str, Any]) -> None:
    try:
        write = KIND.write(list(values))
    except ValueError:  # a value and an object at the same path
        return
    (part,) = KIND.parts(write(list(values.values())), "")
    for path, value in values.items():
        if "[1]" not in path and "[2]" not in path:  # lists have no gaps: later items move up
            assert KIND.select(path)(part) == value


@given(st.binary(max_size=80))
def test_any_bytes_are_parsed_as_json_or_rejected(data: bytes) -> None:
    try:
        parts = KIND.parts(data, "")
    except ValueError:
        return
    assert KIND.select("a.b")(parts[0]) is ABSENT or isinstance(parts[0].root, dict)


def test_decimals_are_numbers() -> None:
    (part,) = KIND.parts(b'{"a": 1.50, "b": 2}', "")
    assert (KIND.select("a")(part), KIND.select("b")(part)) == (Decimal("1.50"), 2)
