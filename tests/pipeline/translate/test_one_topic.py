"""Commands on one topic for all tags: plain messages, calls, and Azure's direct methods."""

from __future__ import annotations

import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gateway.pipeline.translate.commands.command import CommandSpec, ParsedCommand, RejectedCommand
from gateway.pipeline.translate.errors import RuleError
from gateway.pipeline.translate.one_topic import OneTopicMap, with_status
from tests.pipeline.plan.site_errors import errors_in
from tests.pipeline.translate.command_rig import LAYOUT
from tests.support.declared_limits import reaches

SET = {"device": "p1", "tag": "sp", "v": 80}
METHOD = "$iothub/methods/POST/write"


def compile_rule(**spec):
    return OneTopicMap(CommandSpec(has_one_topic=True, **spec), [LAYOUT], gateway="gw1", site="north")


PLAIN = compile_rule(topic="{site}/set", reply="{site}/ack")
CALLS = compile_rule(topic="rpc/request/{request}", reply="rpc/response/{request}", method="write")
DIRECT = compile_rule(topic=METHOD)


def parse(rule, topic, payload):
    return rule.parse(topic.encode(), json.dumps(payload).encode())


def test_each_form_gives_the_same_command_and_its_own_response_topic():
    fields = {**SET, "id": "a", "t": 5, "ttl": 2}
    commands = [
        parse(PLAIN, "north/set", fields),
        parse(CALLS, "rpc/request/17", {"method": "write", "params": fields}),
        parse(DIRECT, f"{METHOD}/?$rid=1f", fields),
    ]
    assert {(c.device, c.tag, c.value, c.id, c.issued_ns, c.ttl_ns) for c in commands} == {
        ("p1", "sp", 80.0, "a", 5_000_000, 2_000_000_000)
    }
    assert [command.reply_topic for command in commands[:2]] == [b"north/ack", b"rpc/response/17"]
    assert with_status(commands[2].reply_topic, 200) == b"$iothub/methods/res/200/?$rid=1f"
    assert PLAIN.filters + CALLS.filters + DIRECT.filters == (
        "north/set",
        "rpc/request/+",
        "$iothub/methods/POST/#",
    )


@pytest.mark.parametrize(
    ("method", "payload", "status", "reason"),
    [
        ("reboot", SET, 501, "found the method 'reboot', expected 'write'"),
        ("write", 80, 400, "expected an object such as"),
        ("write", {"tag": "sp", "v": 1}, 400, 'found no "device"'),
        ("write", {**SET, "tag": ["sp"]}, 400, "expected the name of a tag"),
        ("write", {**SET, "v": "high"}, 400, "p1/sp: "),
        ("write", {**SET, "value": 1}, 400, "found 'value'"),
        ("write", {**SET, "tag": "spp"}, 404, "did you mean 'sp'"),
        ("write", {**SET, "device": "p9"}, 404, "no device 'p9'"),
    ],
)
def test_every_invalid_direct_method_gets_a_response(method, payload, status, reason):
    rejected = parse(DIRECT, f"$iothub/methods/POST/{method}/?$rid=1", payload)
    assert (rejected.status, rejected.reply_topic is not None) == (status, True)
    assert reason in rejected.reason


def test_another_gateways_device_and_a_response_get_no_response():
    assert parse(PLAIN, "north/set", {**SET, "device": "p9"}).reply_topic is None
    assert parse(PLAIN, "north/set", {"id": "a", "outcome": "rejected"}).reply_topic is None
    rejected = parse(PLAIN, "north/set", {**SET, "tag": "spp", "id": "a"})
    assert (rejected.reply_topic, rejected.id) == (b"north/ack", "a")


@reaches("gateway.pipeline.translate.one_topic.REQUEST_CHARACTERS_MAX")
def test_a_request_id_must_fit_into_the_response_topic():
    assert isinstance(parse(DIRECT, f"{METHOD}/?$rid={'1' * 128}", SET), ParsedCommand)
    for request in ("1" * 129, "#", "\x01"):
        rejected = parse(DIRECT, f"{METHOD}/?$rid={request}", SET)
        assert (type(rejected), rejected.reply_topic) == (RejectedCommand, None)


def test_match_and_rename_apply():
    rule = compile_rule(topic="set", match=("p1/sp",), rename=(("device", (("p1", "Press 1"),)),))
    assert parse(rule, "set", {**SET, "device": "Press 1"}).device == "p1"
    assert parse(rule, "set", {**SET, "device": "Press 1", "tag": "level"}).status == 404
    with pytest.raises(RuleError):
        compile_rule(topic="set", rename=(("tag", (("sp", "level"),)),))


VALUES = st.sampled_from(["p1", "sp", "write", "\ud800", 1, None, [], {}, SET])


@settings(max_examples=60, deadline=None)
@given(st.dictionaries(st.sampled_from(["device", "tag", "v", "id", "t", "method", "params"]), VALUES))
def test_any_object_is_a_command_or_a_printable_rejection(fields):
    for parsed in (parse(PLAIN, "north/set", fields), parse(CALLS, "rpc/request/1", fields)):
        assert isinstance(parsed, ParsedCommand) or (parsed.reason + parsed.target).encode()


@pytest.mark.parametrize(
    ("rules", "error"),
    [
        (
            'topic: "a/{request}", method: x}, {uplink: u, topic: "a/{request}", method: y',
            "",
        ),
        (f'topic: "{METHOD}", reply: ack', "reply with a direct method"),
        ('topic: "$iothub/methods"', "expected $iothub/methods/POST/NAME"),
        ("topic: set, format: raw", "cannot name the device and the tag"),
        ('topic: "set/{request}", reply: set/ack', "also a command topic"),
        ('topic: "set/a{request}"', "as a whole level"),
        ('topic: set, reply: "ack/{request}"', "which the topic does not have"),
        ('topic: set, reply: "ack/{device}"', "unknown placeholder {device}"),
        ('topic: "{device}/{tag}", method: x', "method with a topic for each tag"),
        ("topic: values/p", "would be received as commands"),
    ],
)
def test_check(tmp_path, rules, error):
    (tmp_path / "gateway.yaml").write_text(f"""
version: 1
gateway: {{name: gw1}}
devices: {{p: {{host: 127.0.0.1, unit: 1, tags: {{sp: {{at: "hr:1", type: uint16, write: {{}}}}}}}}}}
uplinks: {{u: {{kind: mqtt, url: "mqtt://127.0.0.1"}}}}
publish: [{{uplink: u, topic: "values/{{device}}"}}]
commands: [{{uplink: u, {rules}}}]
""")
    errors = errors_in(tmp_path)
    assert [error in str(found) for found in errors] == ([True] if error else []), errors
