"""A message costs what its fields cost, however many tags its device has, and the results are the same."""

import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.core import quality as q
from gateway.kit.messages.fields import compile_tag
from gateway.kit.messages.items import ItemReader
from gateway.kit.messages.models import MessageTag, QualityField
from gateway.kit.messages.paths import ABSENT, ByKey, comparable, follow, parse_path
from gateway.kit.messages.reader import Age
from gateway.kit.messages.values import MISSING, Flagged, with_quality
from tests.kit.messages.message_rig import START_S, Rig

SHAPES = {  # a tag's path, the device's keys, and the message with some tags
    "flat": ("t{}", {}, lambda numbers: {f"t{n}": n for n in numbers}),
    "nested": ("data.t{}.v", {}, lambda numbers: {"data": {f"t{n}": {"v": n} for n in numbers}}),
    "by index": ("data[{}]", {}, lambda numbers: {"data": list(numbers)}),
    "by key": ("values[id={}].v", {}, lambda numbers: {"values": [{"id": n, "v": n} for n in numbers]}),
    "with a quality": ("t{}", {"quality": "q"}, lambda numbers: {"q": "ok"} | {f"t{n}": n for n in numbers}),
}


def count_lines(action):
    lines, previous = [], sys.gettrace()

    def trace(_frame, event, _argument):
        lines.append(event)
        return trace

    sys.settrace(trace)
    try:
        action()
    finally:
        sys.settrace(previous)
    return len(lines)


@pytest.mark.parametrize("shape", SHAPES)
def test_five_fields_cost_the_same_with_ten_times_the_tags(shape):
    path, keys, message = SHAPES[shape]

    def cost(tags):
        rig = Rig({f"t{n}": {"at": path.format(n)} for n in range(tags)}, **keys)
        for _ in range(2):
            assert rig.read(1, message(range(5))) == {f"t{n}": (n, "good") for n in range(5)}
        return count_lines(lambda: rig.read(2, message(range(5))))

    assert cost(300) == cost(30)


def fields_at(node, steps, above=()):
    """Yield the nodes on the way to each field of a path."""
    if not steps:
        yield (*above, node)
        return
    step, children = steps[0], [follow(node, steps[:1])]
    if isinstance(step, ByKey) and isinstance(node, list):
        children = [item for item in node if comparable(follow(item, (step.key,))) == step.text] or [ABSENT]
    for child in children:
        yield from fields_at(child, steps[1:], (*above, node))


def nearest(nodes, path):
    fields = [way[-1] for node in nodes for way in fields_at(node, parse_path(path))]
    return [ABSENT, *(field for field in fields if field is not ABSENT)][-1]


def read_tag(tag, record, quality, time):
    """The reference: yield the result and the time field of each occurrence of one tag."""
    for way in fields_at(record, tag.steps):
        result = MISSING if way[-1] is ABSENT else compile_tag(tag)(way[-1])
        if quality and tag.steps[-len(parse_path(quality)) :] != parse_path(quality):
            if (state := nearest(way, quality)) in (ABSENT, "uncertain"):
                result = with_quality(result, q.UNCERTAIN)
            elif state != "ok":
                result = Flagged(None, q.BAD | q.DEVICE_FAILURE)
        items = [node for node, step in zip(way[1:], tag.steps, strict=True) if isinstance(step, ByKey)]
        if result is not MISSING:
            yield result, nearest([record, *items], time)


def without_problem(result):
    return result[:2] if isinstance(result, Flagged) else result


PATHS = ["a", "q", "a.a", "a.q", "a[0]", "a[1].a", "a[id=1].a", "a[id=2].a", "a[a=1].t", "a[id=1].a[id=2].a"]
SCALARS = st.sampled_from([1, 2, "1", 2.0, None, "ok", "uncertain"])


def objects(children):
    return st.fixed_dictionaries({}, optional={"a": children, "id": SCALARS, "q": SCALARS, "t": SCALARS})


LEAVES = SCALARS | st.lists(objects(SCALARS), max_size=3)
RECORDS = objects(LEAVES | objects(LEAVES) | st.lists(objects(LEAVES) | SCALARS, max_size=4))


@given(
    st.lists(st.sampled_from(PATHS), min_size=1) | st.just(PATHS),
    st.lists(RECORDS, min_size=10, max_size=10),
    st.sampled_from([None, "q", "a[id=2].q"]),
    st.sampled_from(["t", "a[id=1].t"]),
)
def test_following_the_record_equals_looking_up_each_tag(paths, records, quality, time):
    tags = [MessageTag.model_validate({"at": path}) for path in paths]
    reader = ItemReader(tags, quality and QualityField.model_validate({"at": quality}), time)
    for record in records:
        expected = [[]]
        for row, tag in enumerate(tags):
            for number, (result, time_field) in enumerate(read_tag(tag, record, quality, time)):
                expected += [[]] * (number == len(expected))
                expected[number].append((row, without_problem(result), time_field))
        readings = reader.readings(record)
        assert [[(row, without_problem(r), t) for row, r, t in rows] for rows in readings] == expected


TAGS = {f"t{n}": {"at": f"t{n}"} for n in range(9)}
FIELDS = st.dictionaries(st.sampled_from(list(TAGS)), st.sampled_from([1, 2.5, "x", None]), max_size=3)
TIMES = st.sampled_from([{}, {"time": "x"}, *({"time": START_S + s} for s in (-100, 0, 45, 500))])


@given(
    st.lists(st.tuples(FIELDS | st.just(dict.fromkeys(TAGS, 7)), TIMES, st.sampled_from(Age)), min_size=3),
    st.sampled_from([{}, {"time": "time"}]),
)
def test_results_do_not_depend_on_how_a_record_is_read(messages, keys):
    adaptive, dense = Rig(TAGS, **keys), Rig(TAGS, **keys)
    dense.reader._is_sparse = lambda _fields: False

    def observe(rig, at_s, content, age):
        expired = rig.reader.expire(at_s * 10**9, received_ns=0)
        rig.read(at_s, content, age)
        batches = [(list(b.rows()), b.kind, b.is_message, b.recurrence) for b in expired + rig.batches]
        return batches, rig.reader.problems, rig.reader.values_taken

    for number, (fields, time, age) in enumerate(messages):
        message = 25 * number, fields | time, age
        assert observe(adaptive, *message) == observe(dense, *message)
