"""Edits of plain JSON change the named values, and no other byte."""

from __future__ import annotations

import json
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.core.documents.document import ATTACHED_BYTES_MAX
from gateway.core.documents.document_editing import Content
from gateway.pipeline.translate.documents.json_document import KIND
from gateway.pipeline.translate.json_editing import paths
from tests.support.declared_limits import reaches
from tests.support.edit_steps import apply_steps


def edit(text, *steps):
    return apply_steps(KIND, text.encode(), steps, {"1": "2.50", "a": "b"}).decode()


@pytest.mark.parametrize(
    ("step", "before", "after"),
    [
        (
            {"set": {"b": 'é"\n'}},
            '\ufeff { "\\u0061" : 1.10e0 ,"b":"x", "c":"\\/" }\r\n',
            '\ufeff { "\\u0061" : 1.10e0 ,"b":"é\\"\\n", "c":"\\/" }\r\n',
        ),
        ({"set": {"a": "A"}}, '{"a":"\\u0041"}', '{"a":"\\u0041"}'),
        ({"set": {"a": "2.50", "b": "false", "c": "7"}}, '{"a":1,"b":true}', '{"a":2.50,"b":false,"c":"7"}'),
        ({"set": {"a": "007", "b": "1", "c": "1"}}, '{"a":1,"b":true,"c":""}', '{"a":"007","b":"1","c":"1"}'),
        ({"set": {"b.c[0]": "x"}}, '{\n  "a": 1\n}', '{\n  "a": 1,\n  "b": {"c": ["x"]}\n}'),
        ({"set": {"a[+].b": "x", "a[-1].c": "y"}}, '{"a": [1]}', '{"a": [1, {"b": "x", "c": "y"}]}'),
        ({"set": {"a[*][0]": "3"}}, '{"a":[[1],[2,2]]}', '{"a":[[3],[3,2]]}'),
        ({"set": {"a[*].b": "x"}}, "{}", "{}"),
        ({"copy": {"b": "a"}}, '{"a":[1.0, {}]}', '{"a":[1.0, {}],"b":[1.0, {}]}'),
        ({"copy": {"b": "c"}}, '{"a":1,"b":2}', '{"a":1}'),
        ({"copy": {"a[*].y": "a[*].x"}}, '{"a":[{"x":1},{"x":2}]}', '{"a":[{"x":1,"y":1},{"x":2,"y":2}]}'),
        ({"remove": ["a", "c", "d.e"]}, '{"a": 1, "b": 2, "c": 3}', '{"b": 2}'),
        ({"remove": "a[*]"}, '{"a":[1,2]}', '{"a":[]}'),
        ({"lookup": {"a[*]": "t.csv"}}, '{"a":[1,"1",null,"a"]}', '{"a":[2.50,"2.50",null,"b"]}'),
        ({"each": "a", "when": {"a.x": "1"}, "remove": "."}, '{"a":[{"x":1},{"x":1},{}]}', '{"a":[{}]}'),
        ({"when": {"a[*].x": "!1"}, "remove": "b"}, '{"a":[{"x":1},{}],"b":1}', '{"a":[{"x":1},{}]}'),
        ({"copy": {"a[+].x": "c", "a[-1].y": "b"}}, '{"a":[{"y":1}],"b":2}', '{"a":[{"y":1},{"y":2}],"b":2}'),
        (
            {"copy": {"a[+].x": "c", "a[-1].y": "c", "a[*].z": "b"}},
            '{"a":[{"y":1}],"b":2}',
            '{"a":[{"y":1,"z":2}],"b":2}',
        ),
        ({"copy": {"a.b[+]": "c"}}, "{}", "{}"),
    ],
)
def test_step(step, before, after):
    assert edit(before, step) == after


@pytest.mark.parametrize(
    ("step", "text", "reason"),
    [
        ({"set": {"a": "x"}}, '{"a":{"b":1}}', "found an object or a list"),
        ({"set": {"a.b": "x"}}, '{"a":1}', "found a single value before b"),
        ({"remove": "a.b"}, '{"a":[{"b":1}]}', "add [0] or [*]"),
        ({"remove": "a[0]"}, '{"a":{"b":1}}', "leave out the index"),
        ({"set": {"a[2]": "x"}}, '{"a":[1]}', "found 1 items"),
        ({"copy": {"b": "a[*]"}}, '{"a":[1,2]}', "found 2 values"),
        ({"remove": "a"}, '{"a":1,"a":1}', "duplicate key"),
        ({"remove": "a"}, '{"a":12,"b":1,"\\u0061":1}', "duplicate key"),
        ({"remove": "a"}, "{}\n{}", "set `split: true`"),
        ({"remove": "a"}, "[]", "expected an object"),
        ({"remove": "a[+]"}, "{}", "[+] only in the target"),
        ({"charset": "8859/1"}, "{}", "expected UTF-8"),
    ],
)
def test_a_step_that_cannot_apply_says_why(step, text, reason):
    with pytest.raises(ValueError, match=re.escape(reason)):
        edit(text, step)


TEXTS = st.text(alphabet='ab"\\{}[],: \né😀', max_size=4)
VALUES = TEXTS | st.integers() | st.sampled_from([None, True, 1e-07, [], {}, [[1, "]"], {"a": {"}": None}}]])


@given(st.dictionaries(TEXTS, VALUES, min_size=1, max_size=4), TEXTS, st.sampled_from([None, 0, 2, "\t"]))
def test_adding_and_removing_a_member_restores_the_bytes(document, text, indent):
    before = json.dumps({"outer": document}, indent=indent)
    after = edit(before, {"set": {"outer.added": text}})
    assert json.loads(after) == {"outer": {**document, "added": text}}
    assert edit(after, {"remove": "outer.added"}) == before


@reaches(
    "gateway.pipeline.translate.json_editing.paths.VISITS_MAX",
    "gateway.pipeline.translate.json_editing.paths.WRITTEN_BYTES_MAX",
)
@pytest.mark.parametrize("name", ["VISITS_MAX", "WRITTEN_BYTES_MAX"])
def test_limits(monkeypatch, name):
    monkeypatch.setattr(paths, name, 50)
    with pytest.raises(ValueError, match="more than 50 "):
        edit(json.dumps({"a": [1] * 30}), {"set": {"a[*]": "22"}})


def test_a_huge_document_is_not_read():
    with pytest.raises(ValueError, match=f"at most {ATTACHED_BYTES_MAX}"):
        KIND.draft(Content(ATTACHED_BYTES_MAX + 1, pytest.fail))
