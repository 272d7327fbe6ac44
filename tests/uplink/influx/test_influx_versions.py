"""Responses of InfluxDB 2 and 3 from a mock, since no server is packaged, and the parser of lines."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.pipeline.translate import influx
from gateway.uplink.batching.sink import BusyError, NotReadyError
from gateway.uplink.influx.lines import parse_line, unescape_name, unquote_text
from gateway.uplink.influx.refusals import RefusedFields
from gateway.uplink.influx.responses import Conflict
from gateway.uplink.influx.victoria import read_retention_ns
from tests.uplink.http.receiver import Response, receiving
from tests.uplink.http.sender import NOW_NS, Sender, scan, secret

CONFLICT = (
    'field type conflict: input field "bad" on measurement "press" is type integer, '
    "already exists as type float"
)
REFUSED = [(b"v", "integer"), (b"v_integer", "integer"), (b"v", "boolean"), (b"q", "string")]


def error(status, **fields):
    return Response(status, json.dumps(fields).encode())


def version_2(server, folder):
    keys = {"org": "my org", "bucket": "a/b", "token_file": secret(folder, "t0ken==")}
    return {"kind": "influx", "url": server.url("/prefix/"), **keys}


@pytest.mark.parametrize(
    ("response", "reason"),
    [
        (
            error(422, message=f"failure writing points to database: partial write: {CONFLICT} dropped=1"),
            CONFLICT,
        ),
        (error(500, error=f"write failed: {CONFLICT}"), CONFLICT),
        (error(500, error="engine: field type conflict"), "field type conflict"),
        (error(400, message="unable to parse 'press bad=2i': invalid"), "unable to parse a line: invalid"),
        (
            error(
                400, error="partial write", data=[{"line_number": 2, "error_message": "invalid column type"}]
            ),
            "invalid column type",
        ),
    ],
)
def test_a_refused_field_is_isolated(response, reason, tmp_path):
    def respond(request):
        if not request.body:
            return error(400, code="invalid", message="writing requires points")
        return response if b"bad=" in request.body else Response(204)

    with receiving() as server, Sender(tmp_path, version_2(server, tmp_path)) as sender:
        server.respond = respond
        sender.deliver(scan({"good": 1}), scan({"good": 2, "bad": 2}, at=1))
    if reason == CONFLICT:
        assert (sender.refused, b"bad_integer=2i" in server.stored[-1].body) == ([], True)
    else:
        ((payload, refusal),) = sender.refused
        assert payload == b"press,gateway=gw bad=2i %d" % (NOW_NS + 1)
        assert refusal.endswith(reason)
    assert all(b"good=%di" % n in b"".join(request.body for request in server.stored) for n in (1, 2))
    request = server.stored[0]
    assert request.target == "/prefix/api/v2/write?org=my%20org&bucket=a%2Fb&precision=ns"
    assert request.headers["Authorization"] == "Token t0ken=="


@pytest.mark.parametrize(
    ("response", "raised", "reason"),
    [
        (error(404, code="not found", message='bucket "a/b" not found'), NotReadyError, "the bucket 'a/b'"),
        (error(401, message="t0ken== is invalid"), NotReadyError, "check the login$"),
        (Response(200, b"<html>"), NotReadyError, "expected 204"),
        (error(500, error="engine: cache-max-memory-size exceeded"), BusyError, "500"),
        (Response(429, headers=(("Retry-After", "30"),)), BusyError, "429"),
    ],
)
def test_values_wait(response, raised, reason, tmp_path):
    with receiving() as server, Sender(tmp_path, version_2(server, tmp_path)) as sender:
        server.respond = lambda _: response
        with pytest.raises(raised, match=reason):
            sender.send(sender.rows(scan({"a": 1})))


@pytest.mark.parametrize(
    ("flag", "hours"), [("2", 1488), ("1.5d", 36), ("1y", 8760), ("3w", 504), ("?", 744)]
)
def test_the_retention_of_victoria_metrics(flag, hours):
    assert read_retention_ns(f'-a="1"\n-retentionPeriod="{flag}"\n'.encode()) == hours * 3600 * 10**9


@given(
    name=st.text('ab ,="ü', min_size=1),
    text=st.text('a ,="\\\0\r'),
    number=st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.booleans(),
)
def test_an_encoded_line_is_parsed(name, text, number):
    key = influx.key(name)
    encoded = b"m,t=%b %b=%b,n=%b -5" % (key, key, influx.field_value(text), influx.field_value(number))
    line = parse_line(encoded)
    (parsed_key, value), _ = line.fields
    assert (unescape_name(parsed_key).decode(), unquote_text(value).decode()) == (name, text)
    assert line.encode() == encoded


@given(
    st.lists(st.tuples(st.sampled_from(REFUSED), st.sampled_from([None, 0, 1]), st.booleans()), max_size=4)
)
def test_plain_lines_are_filtered_like_all_others(refusals):
    known = RefusedFields()
    for (field, kind), hour, is_limit in refusals:
        known.add(Conflict(b"m", field, kind), "would exceed number of columns" * is_limit + "!", 0, hour)
        for value in (b"-1i", b"1.5", b"true", b"2i"):
            for time_ns in (5, 3600 * 10**9):
                line = b'm,tag=a v=%b,q="good",ts="gateway" %d' % (value, time_ns)
                assert known.filter(line) == known._filter_fields(line)


@pytest.mark.parametrize(("keys", "is_sent"), [({}, False), ({"retention": "365d"}, True)])
def test_victoria_metrics_behind_a_proxy_that_hides_it(keys, is_sent, tmp_path):
    with receiving() as server:
        server.respond = lambda request: Response(204 if request.method == "POST" else 403)
        with Sender(
            tmp_path, {"kind": "influx", "url": server.url(""), "server": "victoriametrics", **keys}
        ) as sender:
            sender.deliver(scan({"a": 1}, at=-40 * 86_400 * 10**9))
    assert (b"ts_info=1" in server.stored[-1].body) is is_sent
    assert bool(sender.refused) is ("set `retention`" in sender.sink.remark) is not is_sent
