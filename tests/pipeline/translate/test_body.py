"""Document bodies: omitted values, lists, shapes, tables, and the errors for invalid bodies."""

from __future__ import annotations

import json
import re
from typing import Any

import pytest

from gateway.core.documents.document import Document
from gateway.pipeline.translate.documents.document import compile_document_map
from gateway.pipeline.translate.documents.document_spec import (
    DocumentSpec,
    FieldSpec,
    Form,
    OutputSpec,
    SetSpec,
)
from gateway.pipeline.translate.documents.json_document import KIND
from gateway.pipeline.translate.errors import RuleError

INPUT = {
    "id": "7",
    "name": "Johnson",
    "codes": ["a", "b", "x"],
    "people": [{"first": "Ann", "mail": [{"to": "a@b"}]}, {"first": "Bo"}, {"last": "Doe"}],
    "value": "4.10",
    "empty": None,
}


def translate(body: Any, *, given: Any = None, **spec: Any) -> Any:
    """Translate `given` with `body` and return the decoded result, or None if nothing is written."""
    document_spec = DocumentSpec(type="json", outputs=(OutputSpec(topic="t", body=body),), **spec)
    translator = compile_document_map(document_spec, {"json": KIND}, gateway="gw", site="clinic")
    written = translator.forward(Document.of("json", json.dumps(given or INPUT).encode()))
    return json.loads(written[0].document.data or b"") if written else None


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ({"a": "{id}", "b": "{absent}", "c": 1}, {"a": "7", "c": 1}),
        ({"a": "{id}", "inner": {"kind": "fixed", "b": "{absent}"}}, {"a": "7"}),
        ({"a": "{id}", "inner": {"kind": "fixed"}}, {"a": "7", "inner": {"kind": "fixed"}}),
        ({"a": "{id}", "list": ["{absent}", "{empty}"]}, {"a": "7"}),
        ({"a": "{absent}", "b": 1}, None),
        ({"a": "{id} of {site}"}, {"a": "7 of clinic"}),
        ({"a": "{id} {absent}"}, None),
        ({"a": "{id}-{absent?}-"}, {"a": "7--"}),
        ({"a": "{codes[*]}"}, {"a": ["a", "b", "x"]}),
        ({"a": ["{codes[*]}", "{id}"]}, {"a": ["a", "b", "x", "7"]}),
        ({"a": {"$first": ["{absent}", "{codes[*]}", "{id}"]}}, {"a": "a"}),
        ({"a": {"$lines": ["{codes[*]}", "{absent}"]}}, {"a": "a\nb\nx"}),
        ({"a": {"$words": ["{id}", "{absent}", "{name}"]}}, {"a": "7 Johnson"}),
        ({"a": {"$when": {"id": ["6", 7]}, "$then": "{name}"}}, {"a": "Johnson"}),
        ({"a": {"$when": {"codes[*]": "b"}, "$then": "{name}"}}, {"a": "Johnson"}),
        ({"a": {"$when": {"id": "{value}"}, "$then": "{name}"}}, None),
        ({"a": {"$when": {"absent": ""}, "b": "{name}"}}, {"a": {"b": "Johnson"}}),
        ({"a": {"$with": ["id", "absent"], "$then": 1}, "b": "{id}"}, {"b": "7"}),
        ({"a": "{id | integer}"}, {"a": 7}),
        ({"a": "{name | number?}", "b": "{id}"}, {"b": "7"}),
        ({"a": "{name | lower | url}"}, {"a": "johnson"}),
    ],
)
def test_empty_values_are_omitted(body: Any, expected: Any) -> None:
    assert translate(body) == expected


def test_shape_is_applied_to_each_list_item() -> None:
    shapes = {
        "Person": {"number": "{#}", "called": "{.first}", "mails": "{.mail[*] | Mail}", "of": "{name}"},
        "Mail": {"$then": "{.to}"},
    }
    assert translate({"people": "{people[*] | Person}"}, shapes=shapes) == {
        "people": [
            {"number": 1, "called": "Ann", "mails": ["a@b"], "of": "Johnson"},
            {"number": 2, "called": "Bo", "of": "Johnson"},
            {"number": 3, "of": "Johnson"},
        ]
    }


def test_list_shape_is_spliced_into_the_enclosing_list() -> None:
    shapes = {"Both": ["{.first}", "{.last}"]}
    assert translate({"a": ["{id}", "{people[*] | Both}"]}, shapes=shapes) == {"a": ["7", "Ann", "Bo", "Doe"]}


def test_include_merges_another_object() -> None:
    shapes = {"Base": {"id": "{id}", "list": ["{codes[0]}"]}}
    assert translate({"$include": "Base", "id": "own"}, shapes=shapes) == {"id": "own", "list": ["a"]}
    body = {"$include": "{. | Base}", "list": ["{name}"], "id": "own"}
    assert translate(body, shapes=shapes) == {"id": "own", "list": ["Johnson", "a"]}


def test_a_table_translates_codes_and_rejects_others() -> None:
    tables: Any = {
        "known": {"a": "alpha", "b": {"deep": True}, "x*": "<{*}>"},
        "all": {"a": None, "*": "other"},
        "same": ["a", "b"],
    }
    body = {"first": "{codes[*] | known}", "all": "{codes[*] | all}", "same": "{codes[*] | same?}"}
    assert translate(body, tables=tables) == {
        "first": ["alpha", {"deep": True}, "<>"],
        "all": ["other", "other"],
        "same": ["a", "b"],
    }
    # the message must not contain the value
    with pytest.raises(ValueError, match=r"^name: expected one of a, b$"):
        translate({"a": "{name | same}"}, tables=tables)


def test_numbers_keep_their_digits() -> None:
    document_spec = DocumentSpec(
        type="json", outputs=(OutputSpec(topic="t", body={"v": "{value | number}"}),)
    )
    translator = compile_document_map(document_spec, {"json": KIND}, gateway="gw", site="s")
    (written,) = translator.forward(Document.of("json", json.dumps(INPUT).encode()))
    assert written.document.data == b'{"v":4.10}'


def test_identities_are_stable_and_links_are_unique_to_a_document() -> None:
    body = {"uuid": "{people[*] | Numbered}", "link": {"$link": "{id}"}}
    shapes = {"Numbered": {"$identity": "person {name}"}}
    first, other = (translate(body, shapes=shapes, given={**INPUT, "more": more}) for more in (1, 2))
    assert first["uuid"] == other["uuid"]
    assert len(set(first["uuid"])) == 3  # equal strings from different items get different IDs
    assert first["link"] != other["link"]
    assert first == translate(body, shapes=shapes, given={**INPUT, "more": 1})
    assert translate({"a": "{people[*] | Numbered}"}, shapes={"Numbered": {"$uuid": "person {name}"}}) == {
        "a": [first["uuid"][0]] * 3
    }
    assert first["uuid"][0].startswith("urn:uuid:")
    assert first["uuid"][0][23] == "5"


def test_object_with_only_a_link_is_omitted() -> None:
    body = {"a": "{id}", "entry": {"to": {"$link": "x"}, "content": {"b": "{absent}"}}}
    assert translate(body) == {"a": "7"}
    reference = {"a": "{id}", "entry": {"to": {"$link": "{absent}"}, "kind": "fixed"}}
    assert translate(reference) == {"a": "7"}


def test_a_map_can_reject_a_document() -> None:
    body = {"a": {"$first": ["{absent}", {"$refuse": "absent: expected a number"}]}}
    with pytest.raises(ValueError, match=r"^absent: expected a number$"):
        translate(body)


def test_received_time_is_available_to_a_map() -> None:
    outputs = (
        OutputSpec(topic="t", body={"a": "{id}", "t": "{received}"}),
        OutputSpec(topic="t", sets=(SetSpec(at="t", text="{received}"),)),
    )
    translator = compile_document_map(
        DocumentSpec(type="json", outputs=outputs), {"json": KIND}, gateway="g", site=""
    )
    data = json.dumps(INPUT).encode()
    payloads = [
        output.document.data for output in translator.forward(Document.of("json", data, received_ns=10**18))
    ]
    assert payloads == [b'{"a":"7","t":"2001-09-09T01:46:40.000Z"}', b'{"t":"2001-09-09T01:46:40.000Z"}']
    assert translator.forward(Document.of("json", data))[0].document.data == b'{"a":"7"}'


def test_fields_can_be_used_like_field_paths() -> None:
    fields = (FieldSpec(name="when", at="at", form=Form.TIME), FieldSpec(name="who", at="name"))
    body = {"a": "{who | lower}", "t": "{when}"}
    assert translate(body, fields=fields, given={**INPUT, "at": "2026-01-31"}) == {
        "a": "johnson",
        "t": "2026-01-31",
    }


RECURSIVE_SHAPES = {
    "Loop": {"a": "{. | Loop}"},
    "Twice": {"a": {"$include": "Twice"}, "b": {"$include": "Twice"}},
    "Here": {"$include": "There"},
    "There": {"a": {"$include": "Here"}},
}


@pytest.mark.parametrize(
    ("body", "expected_text"),
    [
        ({"a": "{name | nmber}"}, "no shape, table or conversion 'nmber'"),
        ({"a": "{na me}"}, "expected a field path such as"),
        ({"a": {"$frist": ["{name}"]}}, r"did you mean '\$first'"),
        ({"a": {"$first": ["{name}"], "b": 1}}, r"expected \$first without other keys"),
        ({"a": "all {codes[*]}"}, r"found \[\*\] inside a string"),
        ({"a": "{name | Loop}"}, "the shape Loop referring to itself"),
        ({"$include": "Twice"}, "the shape Twice including itself"),
        ({"a": {"$include": "Here"}}, "including itself"),
        ({"a": {"$with": 5, "b": "{id}"}}, "found 5, expected a field path as a string"),
        ({"a": {"$when": {5: "x"}, "b": "{id}"}}, "found 5, expected a field path as a string"),
        ({"$include": "Nobody"}, "no object 'Nobody'"),
        (["{name}"], "expected an object"),
    ],
)
def test_invalid_body_is_rejected_at_compile_time(body: Any, expected_text: str) -> None:
    with pytest.raises(RuleError, match=expected_text):
        translate(body, shapes=RECURSIVE_SHAPES)


def test_a_shape_may_be_included_again_in_a_nested_object() -> None:
    common = {"Common": {"id": "{id}"}}
    body = {"$include": "Common", "inner": {"$include": "Common", "more": {"$include": "Common"}}}
    assert translate(body, shapes=common) == {"id": "7", "inner": {"id": "7", "more": {"id": "7"}}}


@pytest.mark.parametrize("text", ["$", "a$b %s", "'\"\\", "\n  return 1", "scope", "') or exit() or ('"])
def test_text_of_a_map_never_becomes_code(text: str) -> None:
    key = f"k{text}"
    body = {key: f"{text}{{id}}{text}", "a": {"$when": {"name": text}, key: "{id}"}, "b": [text, "{id}"]}
    written = translate(body, given={"id": "7", "name": text})
    assert written == {key: f"{text}7{text}", "a": {key: "7"}, "b": [text, "7"]}
    with pytest.raises(ValueError, match=re.escape(text)):
        translate({"a": {"$refuse": text}})


def test_a_body_may_be_deeper_and_longer_than_a_python_expression() -> None:
    deep: Any = "{name}"
    for _ in range(70):
        deep = {"$when": {"id": "7"}, "$with": ["name", "value"], "$then": deep}
    long = {"$first": [*(f"{{absent{number}}}" for number in range(300)), "{id}"]}
    assert translate({"deep": deep, "long": long}) == {"deep": "Johnson", "long": "7"}


def test_an_error_is_reported_at_each_of_its_places() -> None:
    with pytest.raises(RuleError) as raised:
        translate({"a": "{id}", "b": "{id | nothing}", "c": "{id | nothing}"})
    assert [problem.path[-1] for problem in raised.value.problems] == ["b", "c"]
