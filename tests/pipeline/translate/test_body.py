"""Bodies of documents: what is left out, lists, shapes, tables, and what is said of one that is wrong."""

from __future__ import annotations

import json
from typing import Any

import pytest

from gateway.core.document import Document
from gateway.pipeline.translate.document import compile_document_map
from gateway.pipeline.translate.document_spec import DocumentSpec, FieldSpec, Form, OutputSpec, SetSpec
from gateway.pipeline.translate.faults import RuleError
from gateway.pipeline.translate.json_document import KIND

GIVEN = {
    "id": "7",
    "name": "Johnson",
    "codes": ["a", "b", "x"],
    "people": [{"first": "Ann", "mail": [{"to": "a@b"}]}, {"first": "Bo"}, {"last": "Doe"}],
    "value": "4.10",
    "empty": None,
}


def made(body: Any, *, given: Any = None, **spec: Any) -> Any:
    """What becomes of the body; None where nothing is written."""
    one = DocumentSpec(type="json", outputs=(OutputSpec(topic="t", body=body),), **spec)
    translator = compile_document_map(one, {"json": KIND}, gateway="gw", site="clinic")
    written = translator.forward(Document.of("json", json.dumps(given or GIVEN).encode()))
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
def test_what_has_nothing_to_say_is_left_out(body: Any, expected: Any) -> None:
    assert made(body) == expected


def test_a_shape_stands_for_every_piece_of_a_list() -> None:
    shapes = {
        "Person": {"number": "{#}", "called": "{.first}", "mails": "{.mail[*] | Mail}", "of": "{name}"},
        "Mail": {"$then": "{.to}"},
    }
    assert made({"people": "{people[*] | Person}"}, shapes=shapes) == {
        "people": [
            {"number": 1, "called": "Ann", "mails": ["a@b"], "of": "Johnson"},
            {"number": 2, "called": "Bo", "of": "Johnson"},
            {"number": 3, "of": "Johnson"},
        ]
    }


def test_a_shape_that_is_a_list_becomes_a_part_of_the_list_around_it() -> None:
    shapes = {"Both": ["{.first}", "{.last}"]}
    assert made({"a": ["{id}", "{people[*] | Both}"]}, shapes=shapes) == {"a": ["7", "Ann", "Bo", "Doe"]}


def test_an_object_takes_over_what_another_one_has() -> None:
    shapes = {"Base": {"id": "{id}", "list": ["{codes[0]}"]}}
    assert made({"$include": "Base", "id": "own"}, shapes=shapes) == {"id": "own", "list": ["a"]}
    body = {"$include": "{. | Base}", "list": ["{name}"], "id": "own"}
    assert made(body, shapes=shapes) == {"id": "own", "list": ["Johnson", "a"]}


def test_a_table_translates_codes_and_refuses_others() -> None:
    tables: Any = {
        "known": {"a": "alpha", "b": {"deep": True}, "x*": "<{*}>"},
        "all": {"a": None, "*": "other"},
        "same": ["a", "b"],
    }
    body = {"first": "{codes[*] | known}", "all": "{codes[*] | all}", "same": "{codes[*] | same?}"}
    assert made(body, tables=tables) == {
        "first": ["alpha", {"deep": True}, "<>"],
        "all": ["other", "other"],
        "same": ["a", "b"],
    }
    with pytest.raises(ValueError, match=r"^name: expected one of a, b$"):  # and not what it found
        made({"a": "{name | same}"}, tables=tables)


def test_numbers_keep_their_digits() -> None:
    one = DocumentSpec(type="json", outputs=(OutputSpec(topic="t", body={"v": "{value | number}"}),))
    translator = compile_document_map(one, {"json": KIND}, gateway="gw", site="s")
    (written,) = translator.forward(Document.of("json", json.dumps(GIVEN).encode()))
    assert written.document.data == b'{"v":4.10}'


def test_numbers_of_things_are_the_same_each_time_and_links_only_within_a_document() -> None:
    body = {"uuid": "{people[*] | Numbered}", "link": {"$link": "{id}"}}
    shapes = {"Numbered": {"$identity": "person {name}"}}
    first, other = (made(body, shapes=shapes, given={**GIVEN, "more": more}) for more in (1, 2))
    assert first["uuid"] == other["uuid"]
    assert len(set(first["uuid"])) == 3  # equal texts of different pieces are told apart
    assert first["link"] != other["link"]
    assert first == made(body, shapes=shapes, given={**GIVEN, "more": 1})
    assert made({"a": "{people[*] | Numbered}"}, shapes={"Numbered": {"$uuid": "person {name}"}}) == {
        "a": [first["uuid"][0]] * 3
    }
    assert first["uuid"][0].startswith("urn:uuid:")
    assert first["uuid"][0][23] == "5"


def test_a_link_alone_is_no_reason_to_write_an_object() -> None:
    body = {"a": "{id}", "entry": {"to": {"$link": "x"}, "content": {"b": "{absent}"}}}
    assert made(body) == {"a": "7"}
    reference = {"a": "{id}", "entry": {"to": {"$link": "{absent}"}, "kind": "fixed"}}
    assert made(reference) == {"a": "7"}


def test_a_map_can_refuse() -> None:
    body = {"a": {"$first": ["{absent}", {"$refuse": "absent: expected a number"}]}}
    with pytest.raises(ValueError, match=r"^absent: expected a number$"):
        made(body)


def test_a_document_says_when_it_came() -> None:
    outputs = (
        OutputSpec(topic="t", body={"a": "{id}", "t": "{received}"}),
        OutputSpec(topic="t", sets=(SetSpec(at="t", text="{received}"),)),
    )
    one = compile_document_map(
        DocumentSpec(type="json", outputs=outputs), {"json": KIND}, gateway="g", site=""
    )
    data = json.dumps(GIVEN).encode()
    told = [made.document.data for made in one.forward(Document.of("json", data, received_ns=10**18))]
    assert told == [b'{"a":"7","t":"2001-09-09T01:46:40.000Z"}', b'{"t":"2001-09-09T01:46:40.000Z"}']
    assert one.forward(Document.of("json", data))[0].document.data == b'{"a":"7"}'


def test_fields_stand_where_places_do() -> None:
    fields = (FieldSpec(name="when", at="at", form=Form.TIME), FieldSpec(name="who", at="name"))
    body = {"a": "{who | lower}", "t": "{when}"}
    assert made(body, fields=fields, given={**GIVEN, "at": "2026-01-31"}) == {
        "a": "johnson",
        "t": "2026-01-31",
    }


ENDLESS = {
    "Loop": {"a": "{. | Loop}"},
    "Twice": {"a": {"$include": "Twice"}, "b": {"$include": "Twice"}},
    "Here": {"$include": "There"},
    "There": {"a": {"$include": "Here"}},
}


@pytest.mark.parametrize(
    ("body", "said"),
    [
        ({"a": "{name | nmber}"}, "no shape, table or conversion 'nmber'"),
        ({"a": "{na me}"}, "expected a place such as"),
        ({"a": {"$frist": ["{name}"]}}, r"did you mean '\$first'"),
        ({"a": {"$first": ["{name}"], "b": 1}}, r"expected \$first alone"),
        ({"a": "all {codes[*]}"}, r"found \[\*\] within a text"),
        ({"a": "{name | Loop}"}, "the shape Loop within itself"),
        ({"$include": "Twice"}, "the shape Twice within itself"),
        ({"a": {"$include": "Here"}}, "within itself"),
        ({"a": {"$with": 5, "b": "{id}"}}, "found 5, expected a place, as a text"),
        ({"a": {"$when": {5: "x"}, "b": "{id}"}}, "found 5, expected a place, as a text"),
        ({"$include": "Nobody"}, "no object 'Nobody'"),
        (["{name}"], "expected an object"),
    ],
)
def test_what_is_wrong_is_found_before_there_is_a_document(body: Any, said: str) -> None:
    with pytest.raises(RuleError, match=said):
        made(body, shapes=ENDLESS)


def test_a_shape_may_be_included_again_further_within() -> None:
    common = {"Common": {"id": "{id}"}}
    body = {"$include": "Common", "inner": {"$include": "Common", "more": {"$include": "Common"}}}
    assert made(body, shapes=common) == {"id": "7", "inner": {"id": "7", "more": {"id": "7"}}}
