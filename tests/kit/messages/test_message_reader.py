"""From messages to batches: types, freshness and the ages of messages."""

import json
from pathlib import Path

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st
from pydantic import ValidationError

from gateway.core.batch import BatchKind
from gateway.core.quality import describe
from gateway.kit.messages.dry_run import explain_payload, read_case
from gateway.kit.messages.models import MessageTag, message_problems
from gateway.kit.messages.payloads import PayloadError
from gateway.kit.messages.reader import Age, MessageReader
from gateway.kit.messages.selection import Selector
from gateway.kit.messages.templates import render_command
from gateway.kit.messages.values import TEXT_MAX
from tests.kit.messages.message_rig import START_S, TWO, Rig, S, device_with
from tests.pipeline.flow.source_time_rig import SourceTimeRig
from tests.support.declared_limits import reaches

INVALID = None, "bad/invalid"
OVERFLOW = None, "bad/overflow"
STALE = None, "bad/stale"
LOST = None, "bad/comm-lost"


def good(value):
    return value, "good"


def doubtful(value):
    return value, "uncertain/stale"


@pytest.mark.parametrize(
    ("keys", "field", "expected"),
    [
        ({}, 21, good(21.0)),
        ({}, " 21.5\n", good(21.5)),
        ({}, 2**60, good(float(2**60))),
        ({}, 2**53 + 1, OVERFLOW),
        ({}, 10**400, OVERFLOW),
        *[({}, field, INVALID) for field in (True, None, "21,5", "1_0", "nan", float("nan"), [1], {})],
        ({"type": "int"}, 2**64 - 1, good(2**64 - 1)),
        ({"type": "int"}, str(-(2**63)), good(-(2**63))),
        ({"type": "int"}, 2**64, OVERFLOW),
        ({"type": "int"}, 21.0, good(21)),
        *[({"type": "int"}, field, INVALID) for field in (21.5, 1e17, True)],
        ({"type": "int", "enum": {1: "heat"}}, "HEAT", good(1)),
        ({"type": "bool"}, "OFF", good(False)),
        ({"type": "bool"}, 1, good(True)),
        ({"type": "bool"}, 2, INVALID),
        ({"type": "bool", "enum": {0: "closed", 1: "open"}}, "open", good(True)),
        ({"type": "string"}, "=Kühl ", good("=Kühl ")),
        ({"type": "string"}, 17, good("17")),
        ({"type": "string"}, "\udcb0C", INVALID),
        ({"type": "structure"}, {"x": [1, float("inf"), "a"]}, ({"x": [1, None, "a"]}, "uncertain/invalid")),
        ({"type": "structure"}, [2**64], INVALID),
        ({"type": "int", "scale": 0.1}, 3, good(0.3)),
        ({"scale": {"factor": 2, "offset": -40}}, "30", good(20.0)),
        ({"scale": 10}, 1e308, OVERFLOW),
        ({"invalid": [-127, "n/a"]}, "-127.00", INVALID),
        ({"scale": 10, "range": [0, 100]}, 11, (110.0, "uncertain/out-of-range")),
        ({"range": [0, 1], "out_of_range": "bad"}, 2, (None, "bad/out-of-range")),
        ({"range": [0, 1], "expr": "value / 10"}, 2, good(2.0)),
    ],
    ids=lambda value: ascii(value)[:30],
)
def test_a_field_is_exact_or_bad_and_affects_only_its_tag(keys, field, expected):
    result = Rig({"a": {"at": "a", **keys}, "b": {"at": "b"}}).read(0, {"a": field, "b": 1})
    assert result == {"a": expected, "b": good(1.0)}
    assert type(result["a"][0]) is type(expected[0])


@reaches("gateway.kit.messages.values.TEXT_MAX")
def test_the_length_of_text_is_limited():
    rig = Rig({"a": {"at": "a", "type": "string"}})
    assert rig.read(0, {"a": "x" * TEXT_MAX})["a"][1] == "good"
    assert rig.read(0, {"a": "x" * (TEXT_MAX + 1)}) == {"a": OVERFLOW}


@pytest.mark.parametrize("content", [{"a": "123"}, {"a": None}, {"a": {"0": 1}}, {"a": []}, [1], 5])
def test_a_path_through_another_shape_is_a_missing_field(content):
    assert Rig({"a": {"at": "a[0]"}}).read(0, content) == {}


def test_tags_without_a_path_read_plain_payloads():
    rig = Rig({"on": {"type": "bool"}, "text": {"type": "string"}})
    assert rig.read(0, b"ON") == {"on": good(True), "text": good("ON")}
    rig.read(1, {"state": 1})
    assert rig.reader.problems[0].endswith("to read a field of JSON, set `at`")


def test_problems_name_the_tag_and_end_when_the_field_is_right():
    rig = Rig(time="t")
    assert rig.reader.problems == []
    rig.read(0, {"a": "warm"})
    assert rig.reader.problems == [
        "time: the last message has no field t",
        "a: found the text 'warm', expected a number",
        "b: no message so far has the field b",
    ]
    rig.read(1, {"a": 1, "b": 2, "t": START_S})
    assert rig.reader.problems == []


def test_an_unreadable_message_does_not_refresh_values():
    rig = Rig()
    rig.read(0, {"a": 1, "b": 2})
    with pytest.raises(PayloadError):
        rig.read(50, b"{")
    assert rig.expire(60) == {"a": STALE, "b": STALE}


def test_a_missing_field_keeps_its_value_until_it_is_stale():
    rig = Rig()
    rig.read(10, {"a": 1, "b": 2})
    assert rig.read(40, {"a": 3}) == {"a": good(3.0)}
    assert rig.expire(69) == {}
    assert rig.expire(70) == {"b": STALE}
    assert not rig.reader.is_silent
    assert rig.expire(100) == {"a": STALE}
    assert rig.reader.is_silent
    assert rig.expire(1000) == {}
    assert rig.read(1000, {"a": 3, "b": 2}) == {"a": good(3.0), "b": good(2.0)}
    assert rig.expire(1060) == {"a": STALE, "b": STALE}


def test_a_tag_that_never_arrives_becomes_bad():
    silent, partial = Rig(), Rig()
    partial.read(30, {"a": 1})
    assert silent.expire(60) == dict.fromkeys("ab", (None, "bad/stale+not-yet-read"))
    assert partial.expire(60) == {"b": (None, "bad/no-such-address")}


def test_stale_after_has_a_default_and_a_tag_can_replace_it():
    rig = Rig(
        {**TWO, "c": {"at": "c", "stale_after": "never"}, "b": {"at": "b", "stale_after": "5s"}},
        stale_after=None,
    )
    rig.read(0, {"a": 1, "b": 2, "c": 3})
    assert [rig.expire(at_s) for at_s in (5, 3599, 3600, 10**8)] == [{"b": STALE}, {}, {"a": STALE}, {}]


def test_a_loss_is_reported_once_and_outlasts_stale_after():
    rig = Rig()
    rig.read(0, {"a": 1})
    assert rig.lose(1) == {"a": LOST, "b": LOST}
    assert rig.lose(2) == rig.expire(100) == {}


@pytest.mark.parametrize("age", [Age.QUEUED, Age.RETAINED])
def test_a_stored_message_is_good_only_with_its_own_time(age):
    content = {"a": 1, "b": 2, "t": START_S - 20}
    for rig in (Rig(), Rig(time="t", timestamps="gateway"), Rig(time="t", options={"timestamps": "gateway"})):
        assert rig.read(0, content, age) == {"a": doubtful(1.0), "b": doubtful(2.0)}
        assert rig.batches[0].source_time_ns is None
    rig = Rig(time="t")
    assert rig.read(0, content, age) == {"a": good(1.0), "b": good(2.0)}
    assert rig.batches[0].source_time_ns == (START_S - 20) * S
    assert (rig.expire(39), rig.expire(40)) == ({}, {"a": STALE, "b": STALE})


@pytest.mark.parametrize("age", [Age.LIVE, Age.RETAINED])
def test_an_old_time_is_not_fresh(age):
    assert Rig(time="t").read(0, {"a": 1, "t": START_S - 60}, age) == {"a": doubtful(1.0)}


def test_an_old_backlog_is_good_in_the_history_but_does_not_stay_current():
    rig = Rig(time="t")
    assert rig.read(0, {"a": 1, "t": START_S - 7200}, Age.QUEUED) == {"a": good(1.0)}
    assert (rig.expire(1), rig.expire(2)) == ({}, {"a": STALE})


def test_a_late_message_does_not_expire_a_newer_value():
    rig = Rig(time="t")
    rig.read(0, {"a": 1, "b": 1, "t": START_S})
    rig.read(1, {"a": 2, "b": 2, "t": START_S - 50})
    assert (rig.expire(59), rig.expire(60)) == ({}, {"a": STALE, "b": STALE})


def test_a_time_in_the_future_does_not_keep_a_value_fresh():
    rig = Rig(time="t")
    rig.read(0, {"a": 1, "b": 1, "t": START_S + 9000})
    assert rig.expire(60) == {"a": STALE, "b": STALE}


def test_a_retained_message_only_fills_gaps():
    rig = Rig()
    rig.read(0, {"a": 5})
    assert rig.read(30, {"a": 1, "b": 2}, Age.RETAINED) == {"b": doubtful(2.0)}
    assert rig.expire(60) == {"a": STALE}
    assert rig.read(61, {"a": 1, "b": 2}, Age.RETAINED) == {}
    rig.lose(62)
    assert rig.read(63, {"a": 1}, Age.RETAINED) == {"a": doubtful(1.0)}


def test_a_retained_message_with_a_time_must_be_newer():
    rig = Rig(time="t")
    rig.read(10, {"a": 5, "t": START_S + 10})
    assert rig.read(11, {"a": 5, "t": START_S + 10}, Age.RETAINED) == {}
    rig.lose(12)
    assert rig.read(13, {"a": 1, "t": START_S + 9}, Age.RETAINED) == {}
    assert rig.read(13, {"a": 5, "t": START_S + 10}, Age.RETAINED) == {"a": good(5.0)}
    assert rig.read(14, {"a": 6, "t": START_S + 11}, Age.RETAINED) == {"a": good(6.0)}


@pytest.mark.parametrize(
    ("keys", "stored"), [({}, [10, 11.2]), ({"expr": "value"}, [10, 10.6, 11.2, 11])], ids=["plain", "expr"]
)
def test_a_deadband_limits_only_the_reports(keys, stored):
    site = Pipeline(deadband=1, **keys)
    for value in (10, 10.6, 11.2, 11):
        site.send(value, site.now)
        assert site.current() == (value, 0)
    assert site.values() == stored


def test_a_reader_of_some_tags_leaves_the_others_alone():
    rig = Rig(options={"tags": ["b"]})
    assert rig.read(0, {"a": 1, "b": 2}) == {"b": good(2.0)}
    assert rig.lose(1) == {"b": LOST}


def test_a_poll_is_a_scan_in_which_a_missing_field_keeps_its_time():
    rig = Rig(options={"is_polled": True})
    assert rig.read(0, {}) == dict.fromkeys("ab", (None, "bad/no-such-address"))
    rig.read(1, {"a": 1, "b": 2})
    assert (rig.batches[0].kind, rig.batches[0].columns) == (BatchKind.SCAN, None)
    assert rig.read(2, {"a": 3}) == {"a": good(3.0), "b": good(2.0)}
    assert rig.batches[0].read_ns == ((START_S + 2) * S, (START_S + 1) * S)
    assert rig.expire(61) == {"b": STALE}
    assert rig.read(62, {"a": 3}) == {"a": good(3.0), "b": STALE}


EVENTS = st.tuples(
    st.integers(0, 40),
    st.sampled_from([*Age, "lose"]),
    st.dictionaries(st.sampled_from("ab"), st.sampled_from([1, 2.5, "x"])),
    st.none() | st.integers(-5, 70),
)


@given(st.lists(EVENTS, max_size=12))
def test_the_shortcut_for_complete_messages_changes_no_result(events):
    fast, slow = Rig(time="t"), Rig({**TWO, "absent": {"at": "absent"}}, time="t")
    now_s = 0
    for wait_s, age, fields, lag_s in events:
        now_s += wait_s
        content = fields if lag_s is None else {**fields, "t": START_S + now_s - lag_s}
        results = [
            (rig.expire(now_s), rig.lose(now_s) if age == "lose" else rig.read(now_s, content, age))
            for rig in (fast, slow)
        ]
        for result in results[1]:
            result.pop("absent", None)
        assert results[0] == results[1]


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"at": "a[x]"}, "a field path"),
        ({"at": 1}, "in quotes"),
        ({"scale": 0}, "a non-zero factor"),
        ({"scale": {"gain": 2}}, "a non-zero factor"),
        ({"stale_after": "0s"}, "at least 100ms"),
    ],
)
def test_invalid_keys(keys, message):
    with pytest.raises(ValidationError, match=message):
        MessageTag.model_validate(keys)


def test_tags_that_cannot_be_read_are_configuration_errors():
    assert list(message_problems(device_with(TWO))) == []
    (problem,) = message_problems(device_with({"a": {"at": "a"}, "b": {}}))
    assert str(problem).startswith("devices.d.tags.b: found a tag without at")
    (problem,) = message_problems(device_with(TWO, format="plain"), ["a"])
    assert problem.found == "at: a with format: plain"


def test_explain_and_cases_read_as_the_reader_does():
    device = device_with({**TWO, "a": {"at": "x.a", "type": "int", "scale": 0.1, "range": [0, 10]}})
    read = explain_payload(device, Selector(device), "a", b'{"x": {"a": "215"}}')
    assert [(step.name, step.value) for step in read.steps[2:]] == [("type", 215), ("scale", 21.5)]
    assert describe(read.quality) == "uncertain/out-of-range"
    assert read_case(device, {"x": {"a": "215"}}) == {"a": (21.5, read.quality)}


def manual_rows(heading):
    """Return the cells of the table in docs/connect/messages.md whose first column has this heading."""
    table = (Path(__file__).parents[3] / "docs/connect/messages.md").read_text().split(f"\n| {heading} |")[1]
    lines = table.split("\n\n")[0].splitlines()[2:]
    assert lines
    return [[cell.strip(" `") for cell in line.strip("|").split("|")] for line in lines]


def test_the_examples_of_the_manual():
    for tag, message, value, quality in manual_rows("tag"):
        assert Rig({"a": yaml.safe_load(tag)}).read(0, message.encode()) == {
            "a": (json.loads(value), quality)
        }
    for template, value, payload in manual_rows("template"):
        assert render_command(template, json.loads(value)) == payload.encode()


class Pipeline(SourceTimeRig):
    """A reader of the tag t0 in front of a hub."""

    def __init__(self, **tag):
        super().__init__()
        device = device_with({"t0": {"at": "v", **tag}}, time="t", stale_after="1h")
        self.reader = MessageReader(device, self.layout, now_ns=self.now, tags=["t0"])

    def send(self, value, time_ns, age=Age.LIVE):
        content, now = {"v": value, "t": time_ns // 10**6}, self.now
        for batch in self.reader.read_decoded(content, received_ns=now, monotonic_ns=now, age=age):
            self.hub.put(batch)
        self.wait(1)

    def disconnect(self):
        for batch in self.reader.lose(received_ns=self.now, monotonic_ns=self.now):
            self.hub.put(batch)
        self.wait(1)

    def values(self):
        return [record[0] for record in self.stored_records()]


@pytest.mark.parametrize("offset_ns", [0, 20 * S])
def test_an_older_message_neither_sets_the_deadbands_reference_nor_is_suppressed(offset_ns):
    site = Pipeline(deadband=1)
    start_ns = site.now + offset_ns
    for value, before_ns in ((10, 0), (10.5, 9 * S), (20, 8 * S), (20.1, S // 20)):
        site.send(value, start_ns - before_ns)
    for value in (20.3, 20.4):
        site.send(value, site.now + offset_ns)
    assert site.current() == (20.4, 0)
    assert site.values() == [10, 10.5, 20, 20.1, 20.3]


def test_an_older_message_does_not_replace_a_value_that_the_deadband_suppressed():
    site = Pipeline(deadband=1)
    site.send(10, site.now)
    site.send(10.5, site.now)
    site.send(20, site.now - 3 * S // 2)
    assert site.current() == (10.5, 0)
    assert site.values() == [10, 10.5, 20]


def test_a_deadband_works_again_after_a_clock_was_corrected():
    site = Pipeline(deadband=1)
    site.send(10, site.now + 86_400 * S)
    for value in (10.1, 10.2, 10.3, 10.4):
        site.send(value, site.now)
    assert site.current() == (10.4, 0)
    assert 10.1 in site.values()
    assert 10.4 not in site.values()


@pytest.mark.parametrize(("age_s", "quality"), [(3000, "good"), (30 * 86_400, "uncertain/stale")])
def test_a_retained_message_keeps_its_time_after_an_outage(age_s, quality):
    site = Pipeline()
    time_ns = site.now - age_s * S
    site.send(1, time_ns, Age.RETAINED)
    site.disconnect()
    site.send(1, time_ns, Age.RETAINED)
    site.wait(10)
    assert (site.current()[0], describe(site.current()[1])) == (1, quality)
    assert {at for value, _, at, _ in site.stored_records() if value == 1} == {time_ns}
