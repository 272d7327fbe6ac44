"""The same keys and messages give the same readings over every transport."""

import asyncio
import contextlib
import json

import pytest

from driver_conformance import listen
from gateway.core.errors import ConfigError
from gateway.core.quality import describe
from gateway.kit.messages.listing import leaves
from gateway.kit.messages.paths import find
from tests.drivers.http.http_rig import WEBHOOK, in_virtual_time, load_site, running
from tests.drivers.http.webhook_sender import request, send
from tests.drivers.mqtt.mqtt_driver_rig import Rig, compile_link
from tests.drivers.text.text_rig import connected

OLD_S = 1_600_000_000
V = {"v": {"at": "v"}}
KEYED = {"a": {"at": "values[id=Oven.A].v"}, "b": {"at": "values[id=7].v"}}


def items(*entries):
    return {"values": [dict(zip(("id", "v", "t", "q"), entry, strict=False)) for entry in entries]}


CASES = {  # keys, messages, and the batches that they give
    "a tag follows its id": (
        {"tags": KEYED},
        [items((7, 2), ("Oven.A", 1)), items(("7", 3)), items((8, 9)), {"values": [5, None]}],
        ["a=1.0 b=2.0", "b=3.0"],
    ),
    "repeated ids with their own times": (
        {"tags": KEYED, "time": "t"},
        [items((7, 1, OLD_S), (7, 2, OLD_S + 5), ("Oven.A", 3, OLD_S + 1))],
        ["a=3.0@1 b=1.0@0", "b=2.0@5"],
    ),
    "the quality of an item": (
        {"tags": KEYED, "quality": "q"},
        [items(("Oven.A", 0, 0, False), (7, 2, 0, True)), items((7, 3)), items((7, 4)) | {"q": "Good"}],
        ["a=None(bad/device-failure) b=2.0", "b=3.0(uncertain)", "b=4.0"],
    ),
    "a bad quality without a value": (
        {"tags": KEYED, "quality": "q"},
        [{"values": [{"id": 7, "q": False}]}, {"values": [{"id": 7, "q": True}]}, {"q": "bad"}],
        ["b=None(bad/device-failure)", "a=None(bad/device-failure) b=None(bad/device-failure)"],
    ),
    "a decimal comma": (
        {"tags": V, "columns": ["v", "unit"], "separator": " ", "decimal_comma": True},
        [b"-  12,5 kg", b"1.250 kg", b"1.250,5 kg", b"7 kg"],
        ["v=-12.5", "v=None(bad/invalid)", "v=None(bad/invalid)", "v=7.0"],
    ),
    "a logger's list": (
        {"tags": V, "time": "t"},
        [[{"v": 1, "t": OLD_S}, {"v": 1, "t": OLD_S + 900}]],
        ["v=1.0@0", "v=1.0@900"],
    ),
    "records and where": (
        {"tags": V, "records": "values", "where": {"id": 7, "site": "x"}},
        [items((7, 1), (8, 2)) | {"site": "x"}, items((7, 3)) | {"site": "y"}, {}],
        ["v=1.0"],
    ),
    "a map that does not fit until its required field arrives": (
        {"use": "zigbee2mqtt-climate"},
        [{"voltage": 229}, {"temperature": 4}, {"voltage": 3000}],
        ["voltage=0.229(uncertain/config-fault)", "temperature=4.0", "voltage=3.0"],
    ),
    "a bridge's cache": (
        {"use": "zigbee2mqtt-plug"},
        [{"state": "ON", "last_seen": OLD_S}],
        ["relay=True(uncertain/stale)@0"],
    ),
    "a map with topics": (
        {"use": "things-stack-device"},
        [{"uplink_message": {"f_cnt": 5}}],
        ["frame-count=5"],
    ),
    "columns": (
        {"tags": V, "columns": ["s", "v", "unit"], "quality": {"at": "s", "good": "ST", "uncertain": "US"}},
        [b'ST,-  1.5,"k,g"', b"2.5,kg", b"ST,2,5,kg", b'ST,2,"kg', b"US,+002,kg", b"OL,9,kg"],
        ["v=-1.5", "v=2.0(uncertain)", "v=None(bad/device-failure)"],
    ),
    "columns between spaces": (
        {"tags": V, "columns": ["v", "unit"], "separator": " "},
        [b" -  3 \tg"],
        ["v=-3.0"],
    ),
    "a pattern": (
        {"tags": V | {"u": {"at": "2", "type": "string"}}, "pattern": r"(?P<v>[\d.]+) ?(kg)?"},
        [b"12.5 kg", b"1x2.5 kg", b"1\xff", b" 3"],
        ["v=12.5 u=kg", "v=3.0"],
    ),
}


def shown(batch):
    return " ".join(
        f"{point.tag}={value}"
        + (f"({describe(quality)})" if quality else "")
        + (f"@{ns // 10**9 - OLD_S}" if ns else "")
        for point, value, quality, ns in batch.rows()
        if describe(quality) != "bad/no-such-address"
    )


async def over_mqtt(folder, keys, payloads):
    rig, batches = Rig(folder, {"tank": keys | {"topic": "z/a"}}), []
    rig.sink.put = batches.append
    for payload in payloads:
        rig.deliver(rig.parts.filters[0], payload)
    return batches


async def over_webhook(folder, keys, payloads):
    async with running(folder, WEBHOOK, {"tank": keys | {"path": "/tank"}}) as (driver, disk, _):
        for payload in payloads:
            await send(driver, request(payload))
        return disk.batches[:]


async def over_text(folder, keys, payloads):
    async with connected(folder, {"tank": keys}, aligned=True) as (_, writer, disk, _):
        writer.write(b"\r\n".join([*payloads, b""]))
        await asyncio.sleep(1)
        return disk.batches[:]


def encoded(message):
    return message if isinstance(message, bytes) else json.dumps(message).encode()


@pytest.mark.parametrize("transport", [over_mqtt, over_webhook, over_text])
@pytest.mark.parametrize("case", CASES)
def test_pushed_messages(tmp_path, case, transport):
    keys, messages, expected = CASES[case]

    async def main():
        batches = await transport(tmp_path, keys, list(map(encoded, messages)))
        assert list(map(shown, batches)) == expected
        assert all(batch.is_message for batch in batches)

    in_virtual_time(main)


@pytest.mark.parametrize("case", CASES)
def test_the_first_message_as_a_polled_response(tmp_path, case):
    keys, messages, expected = CASES[case]
    body = encoded(messages[0])

    async def serve(reader, writer):
        while await reader.readuntil(b"\r\n\r\n"):
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))

    async def main():
        async with contextlib.AsyncExitStack() as stack:
            link = {"url": f"http://127.0.0.1:{await listen(stack, serve)}"}
            async with running(tmp_path, link, {"tank": keys}) as (_, disk, _):
                await asyncio.sleep(3)
                result = shown(disk.batches[-1])
        has_several = len(expected) > len(messages)  # a scan has one value for each tag
        assert result.endswith("=None(bad/config-fault)") if has_several else result == expected[0]

    in_virtual_time(main)


@pytest.mark.parametrize("name", ["Line.Oven.Temp", 4097, 'a]="b\n', "", "ns=2;s=A B", "'"])
def test_a_suggested_path_follows_its_item(name):
    path = leaves(items((name, 1), ("other", 2)))[0].path
    assert find(items(("other", 3), (name, 4)), path) == 4


@pytest.mark.parametrize(
    ("message", "paths"),
    [
        ([{"n": "t", "v": 1}, {"n": "h", "v": 2}], ["[n=t].v", "[n=h].v"]),
        ([{"n": 5, "v": 1}], ["[0].v"]),
        ([{"id": "a", "v": 1}, {"v": 2}, None], ["[id=a].v", "[1].v"]),
        ([{"id": 1, "type": kind, "v": 1} for kind in "th"], ["[type=t].v", "[type=h].v"]),
        ([{"type": "t", "v": 1}] * 2, ["[0].v", "[1].v"]),
        (
            [{"id": key, "type": kind, "v": 1} for key, kind in ("at", "ah", "bt")],
            ["[0].v", "[1].v", "[2].v"],
        ),
    ],
)
def test_a_suggested_key_never_merges_different_items(message, paths):
    assert [leaf.path for leaf in leaves(message) if leaf.path.endswith(".v")] == paths


def test_a_collector_may_use_a_map_with_required_fields_and_an_optional_time(tmp_path):
    link = compile_link(tmp_path, {"a": {"topic": "z/a", "use": "zigbee2mqtt-climate", "format": "gateway"}})
    assert not link.problems


@pytest.mark.parametrize(
    ("keys", "error"),
    [
        ({"columns": ["w"]}, "no column 'v'"),
        ({"columns": ["v"], "time": "t"}, "no column 't'"),
        ({"columns": ["v"], "pattern": "."}, "both columns and pattern"),
        ({"decimal_comma": True}, "without columns or pattern"),
        ({"pattern": "(?=v)"}, "RE2"),
        ({"availability": ["a", {"topic": "b/#"}]}, "a wildcard in 'b/#'"),
        ({"availability": ["a", {"topik": "b"}]}, "unknown key 'topik'.*topic"),
        ({"availability": {"topik": "b"}}, "unknown key 'topik'.*topic"),
        ({"quality": "q", "tags": {"v": {}}}, "reads a plain payload"),
    ],
)
def test_invalid_keys(tmp_path, keys, error):
    with pytest.raises(ConfigError, match=error):
        compile_link(tmp_path, {"a": {"topic": "a", "tags": V} | keys})


@pytest.mark.parametrize(
    ("keys", "error"),
    [
        ({"use": "shelly-gen1-relay"}, "which is for mqtt"),
        ({"use": "shelly-switch", "topic": "a"}, "'topic'"),
    ],
)
def test_a_webhook_refuses_what_needs_topics(tmp_path, keys, error):
    with pytest.raises(ConfigError, match=error):
        load_site(tmp_path, WEBHOOK, {"a": keys})
