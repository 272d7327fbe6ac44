"""Partial writes of InfluxDB 2 and 3, against models of their write paths."""

import json
import random

import pytest

from gateway.core.quality import BAD, COMM_LOST, UNCERTAIN
from gateway.uplink.influx import refusals
from tests.uplink.http.receiver import Response, receiving
from tests.uplink.http.sender import NOW_NS, Sender, last_step, scan

COLUMN_LIMIT = "Update to schema would exceed number of columns per table limit of 500 columns"


def as_json(status, content):
    return Response(status, json.dumps(content).encode())


def cells(line):
    """Return {(key, time after `NOW_NS`): value} for a line without escapes."""
    _, fields, time_ns = line.split(" ")
    return {(key, int(time_ns) - NOW_NS): value for key, value in (f.split("=") for f in fields.split(","))}


class Influx3:
    """One table. `/write` stores all lines or none, and each line reports only its first error."""

    def __init__(self):
        self.types, self.cells, self.writes = {"time": "", "gateway": ""}, {}, 0
        self.errors_max, self.has_partial_writes = None, True

    def __call__(self, request):
        is_partial = request.target == "/api/v3/write_lp?db=plant&precision=nanosecond&accept_partial=true"
        if request.method == "GET":
            return as_json(200, [{"iox::database": "_internal"}, {"iox::database": "plant"}])
        if not request.body:
            return Response(400, b"incoming write was empty")
        if is_partial and not self.has_partial_writes:
            return Response(403)
        self.writes += 1
        types, accepted, errors = dict(self.types), {}, []
        for number, line in enumerate(request.body.decode().splitlines(), 1):
            new = {key: "integer" if value[-1] == "i" else "other" for (key, _), value in cells(line).items()}
            wrong = [key for key in new if types.get(key, new[key]) != new[key]]
            if wrong or len(types | new) > 500:
                reason = f"invalid column type for column '{wrong[0]}'" if wrong else COLUMN_LIMIT
                errors.append({"original_line": line[:20], "line_number": number, "error_message": reason})
            else:
                types |= new
                accepted |= cells(line)
        if errors and not is_partial:
            return as_json(400, {"error": "line protocol parsing error", "data": errors[0]})
        self.types = types
        self.cells |= accepted
        report = {"error": "partial write of line protocol occurred", "data": errors[: self.errors_max]}
        status = 422 if any(error["error_message"] == COLUMN_LIMIT for error in errors) else 400
        return as_json(status, report) if errors else Response(204)


@pytest.fixture
def server():
    with receiving() as receiver:
        receiver.respond = Influx3()
        receiver.uplink = {"kind": "influx", "url": receiver.url(""), "database": "plant"}
        yield receiver


@pytest.fixture
def sender(server, tmp_path, monkeypatch):
    monkeypatch.setattr(refusals, "CONFLICT_NS", 10**15)
    with Sender(tmp_path, server.uplink) as running:
        yield running


def refused_cells(sender):
    return sorted(cell for payload, _ in sender.refused for cell in cells(payload.decode()))


def test_any_number_of_conflicts_costs_three_more_requests_once(server, sender):
    influx, values = server.respond, {f"r{n}": n for n in range(20)}
    influx.types |= {f"r{n}": "other" for n in range(10)}
    sender.deliver(*[scan(values, at=n) for n in range(5)])
    assert (influx.writes, len(influx.cells), influx.cells["r0_integer", 0]) == (4, 105, "0i")
    sender.deliver(scan(values, at=5))
    assert (influx.writes, influx.cells["r9_integer", 5], influx.cells["r19", 5]) == (5, "9i", "19i")
    assert not sender.refused


@pytest.mark.slow
def test_a_conflict_in_a_large_batch_costs_few_requests(server, sender, monkeypatch):
    monkeypatch.setattr("gateway.uplink.influx.sink.PARTIAL_LINES_MAX", 10)
    monkeypatch.setattr(refusals, "PARTIAL_LINES_MAX", 10)
    sender.deliver(*[scan({"a": 1 if n < 200 else 0.5}, at=n) for n in range(400)])
    cells = server.respond.cells
    assert [cells["a" if n < 200 else "a_float", n] for n in range(400)] == ["1i"] * 200 + ["0.5"] * 200
    assert server.respond.writes <= 5


@pytest.mark.slow
@pytest.mark.parametrize(
    ("errors_max", "has_partial_writes", "scans"), [(None, True, 300), (100, True, 300), (None, False, 6)]
)
def test_each_field_is_stored_under_its_name_or_with_its_type(
    server, sender, errors_max, has_partial_writes, scans
):
    influx, rng, tags = server.respond, random.Random(1), "abcdefghijkl"
    influx.errors_max, influx.has_partial_writes = errors_max, has_partial_writes
    influx.types |= dict.fromkeys(tags, "integer")
    values = {(tag, n): 0.5 if rng.random() < 0.15 else 1 for tag in tags for n in range(scans)}
    sender.deliver(*[scan({tag: values[tag, n] for tag in tags}, at=n) for n in range(scans)])
    floats = {cell for cell in values if values[cell] != 1}
    moved = {(f"{tag}_float", n) for tag, n in floats} if has_partial_writes else set()
    assert refused_cells(sender) == ([] if has_partial_writes else sorted(floats))
    assert {cell for cell in influx.cells if cell[0] != "ts"} == values.keys() - floats | moved


def test_the_reason_names_the_column_limit(server, sender):
    values = {f"r{n}": n for n in range(300)}
    sender.deliver(scan(values), scan(values, at=1, quality=BAD | COMM_LOST))
    assert [reason for _, reason in sender.refused] == [COLUMN_LIMIT] * 103
    assert server.respond.writes <= 4


def test_a_database_that_would_be_created_is_reported(server, sender, tmp_path, monkeypatch):
    monkeypatch.setattr("gateway.aio.connection_steps.REJECTION_WAIT_S", 0)
    mistyped = server.uplink | {"database": "plnat"}
    assert last_step(tmp_path, mistyped).startswith("Write False: found no database 'plnat'")
    assert {request.method for request in server.requests} == {"GET"}
    with Sender(tmp_path, mistyped) as other:
        other.deliver(scan({"a": 1}))
    sender.open()
    assert ("'plnat'" in other.sink.remark, sender.sink.remark) == (True, "")
    assert server.respond.cells["a", 0] == "1i"


@pytest.mark.parametrize(
    "message",
    [
        "points beyond retention policy dropped={0}",
        (
            "dropped {0} points outside retention policy of duration 24h0m0s - oldest point press at"
            " 2022-05-09T10:22:00Z dropped because it violates a Retention Policy Lower Bound at"
            " 2025-03-05T16:34:57Z dropped={0} for database: 91040e1b for retention policy: autogen"
        ),
    ],
    ids=["before-2.7.12", "2.7.12"],
)
def test_an_expired_backlog_costs_one_more_request(server, sender, message):
    def respond(request):
        count = sum(int(line.split()[-1]) < NOW_NS for line in request.body.splitlines())
        text = "failure writing points to database: partial write: " + message.format(count)
        return as_json(422, {"message": text}) if count else Response(204)

    server.respond = respond
    sender.deliver(*[scan({"a": n}, at=n * (-1) ** n) for n in range(40)])
    assert [request.body.count(b"\n") for request in server.requests if request.body] == [40, 20]
    assert [at for key, at in refused_cells(sender) if key == "a"] == list(range(-39, 0, 2))


def test_a_renamed_quality_stays_with_its_value(sender):
    row = sender.sink.load(b"press", b'press a=1,a_b_my_state="uncertain/stale",a_b=2,a_c="text" 5')
    parts = [sender.sink.dump(part).split()[1] for part in sender.sink.split(row)]
    assert parts == [b"a=1", b'a_b_my_state="uncertain/stale",a_b=2', b'a_c="text"']


def test_the_rest_of_a_line_stays_together(sender):
    sink, (first, second) = sender.sink, sender.rows(scan({"a": 1, "b": 2}), scan({"a": 3, "b": 4}, at=1))
    field = sink.field_of(sink.split(first)[0])
    (rest,), ((name, part),) = sink.separate(second, {field})
    assert (name, cells(sink.dump(part).decode())) == (field, {("a", 1): "3i"})
    assert cells(sink.dump(rest).decode()) == {("b", 1): "4i", ("ts", 1): '"gateway"'}


@pytest.mark.parametrize("has_partial_writes", [True, False])
def test_a_value_is_never_stored_without_its_quality(server, sender, has_partial_writes):
    influx, rng = server.respond, random.Random(1)
    influx.has_partial_writes = has_partial_writes
    influx.types |= {"a_q": "integer", "b": "other"}
    for at in range(10):
        quality = tuple(rng.choices([0, UNCERTAIN, BAD | COMM_LOST], k=3))
        batch = scan({"a": 1, "b": 2, "c": 3}, at=at, quality=quality)
        sender.deliver(batch)
        sent = cells(sender.sink.dump(*sender.rows(batch)).decode())
        parts = [influx.cells, *[cells(payload.decode()) for payload, _ in sender.refused]]
        for key, _ in sent:
            names = {(key + suffix, at) for suffix in ("", "_integer", "_string")}
            (part,) = [part for part in parts if not names.isdisjoint(part)]
            assert part.get((f"{key}_q", at)) == sent.get((f"{key}_q", at))
            assert part is influx.cells or key[0] in ("a" if has_partial_writes else "ab")
