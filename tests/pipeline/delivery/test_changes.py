"""Backlogs, rejected messages and retained topics follow a running site through its changes."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
from functools import partial

import pytest

from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import RealFileSystem
from tests.pipeline.delivery.changing_site import (
    TOPIC,
    device,
    play_story,
    tag,
    text,
    uplink,
)

pytestmark = pytest.mark.slow

HOW = pytest.mark.parametrize("how", ["reload", "restart"])


@pytest.fixture
def play(tmp_path):
    return partial(play_story, tmp_path)


@pytest.mark.diagonal
@HOW
@pytest.mark.parametrize("names", [["vu"], ["vu", "uv"], ["wv", "uv", "xv", "uv"], ["wu"]], ids=" ".join)
def test_a_backlog_stays_with_its_broker(play, how, names):
    async def story(site):
        await site.begin(text(uplinks={"u": uplink("A"), "v": uplink("B")}))
        second = await site.connect("B")
        for a, b in names:
            await site.change(text(uplinks={a: uplink("A"), b: uplink("B")}), how)
        waiting = [item["name"] for item in (await site.status())["receivers"] if item["waiting"]]
        assert waiting == [f"{a} {TOPIC} */*"]
        assert (await site.connect("A")).values("t/d/a") == site.series(1000)
        assert sum(b'"v":1000,' in payload for _, payload in second.messages) == 1

    play(story)


@HOW
def test_a_backlog_is_found_again_by_its_uid(play, how):
    async def story(site):
        await site.begin(text())
        unrelated = text(uplinks={"v": uplink("B")}, topic="x/{tag}")
        assert "add `uid: u`" in await site.review(unrelated)
        await site.change(unrelated, how)
        await site.change(text(uplinks={"v": uplink("B", uid="u")}, topic="x/{tag}"), how)
        broker = await site.connect("B")
        assert sorted({*broker.values("x/a"), *broker.values("t/d/a")}) == site.series(1000)
        assert not await site.total("waiting")

    play(story)


@HOW
def test_rejected_messages_alarms_and_the_budget_follow_a_rename(play, how):
    def named(name):
        alarms = {"alarms": {"publish": [{"uplink": name, "topic": "alarms"}]}}
        devices = {"d": device(tags={"a": tag(0, alarm={"high": 1001.5})})}
        return text(devices, {name: uplink(budget={"month": "1GB"})}, alarms)

    async def story(site):
        await site.begin(named("u"))
        site.brokers["A"].is_rejecting = True
        await site.connect()
        await site.disconnect()
        await asyncio.sleep(60)
        used = (await site.status())["uplinks"][0]["budget"]["used_bytes"]
        await site.change(named("v"), how)
        assert (await site.status())["uplinks"][0]["budget"]["used_bytes"] > used / 2
        assert b'"uplink":"v"' in (await site.request("GET", "/v1/uplinks/refused")).body
        site.brokers["A"].is_rejecting = False
        broker = await site.connect()
        assert broker.values("t/d/a") == site.series(1000)
        assert "alarms" in dict(broker.messages)
        assert not await site.total("waiting")

    play(story)


@HOW
def test_the_events_of_a_server_follow_a_rename(play, how):
    def named(name):
        config = json.loads(text())
        config["links"][name] = {"driver": "iec104", "role": "server", "listen": "127.0.0.1:2404"}
        point = {"point": f"{name}/1", "common_address": 1, "type": "float"}
        return json.dumps(config | {"bridge": [{"from": "d/a", "to": point}]})

    async def story(site):
        await site.begin(named("s"))
        await site.change(named("scada"), how)
        [account] = [item for item in (await site.status())["receivers"] if item["kind"] == "server"]
        assert account["name"].startswith("scada")
        assert account["waiting"] >= 3

    play(story)


@pytest.mark.diagonal
@HOW
@pytest.mark.parametrize("where", ["north", "south"])
def test_a_record_is_not_selected_again(play, how, where):
    def located(hall, selected):
        devices = {"d": device(attributes={"hall": hall}), "e": device(2, attributes={"hall": "north"})}
        return text(devices, where={"hall": selected})

    async def story(site):
        await site.begin(located("north", "north"))
        await site.change(located("south", where), how)
        assert (await site.connect()).values("t/d/a") == [1000, 1001, 1002][: 2 + (where == "south")]

    play(story)


@pytest.mark.diagonal
@HOW
@pytest.mark.parametrize(("topic", "old"), [(TOPIC, "t/d/a"), ("{line}/{tag}", "unknown/a")])
def test_a_rule_with_a_uid_delivers_what_it_no_longer_selects(play, how, topic, old):
    async def story(site):
        await site.begin(text(match="d/a"))
        devices = {"e": device(uid="d", attributes={"line": "l"})}
        await site.change(text(devices, match="e/a", uid=f"{TOPIC} d/a", topic=topic), how)
        assert len((await site.status())["receivers"]) == 1
        assert (await site.connect()).values(old) == [1000, 1001]

    play(story)


@HOW
@pytest.mark.parametrize("is_rolled_back", [False, True])
@pytest.mark.parametrize(
    ("devices", "topic"),
    [
        ({"d": device(tags={"b": tag(0, uid="a"), "a": tag(1, uid="b")}), "e": device(2)}, "t/d/b"),
        ({"e": device(1, uid="d"), "d": device(2, uid="e")}, "t/e/a"),
    ],
    ids=["tags", "devices"],
)
def test_values_follow_a_swap_of_names(play, how, devices, topic, is_rolled_back):
    async def story(site):
        await site.begin(original := text({"d": device(1), "e": device(2)}))
        assert f"d/a → {topic[2:]}" in await site.review(text(devices))
        await site.change(text(devices), how)
        await asyncio.sleep(70)
        await site.change(original if is_rolled_back else text(devices), "restart")
        assert (await site.connect()).values("t/d/a" if is_rolled_back else topic) == site.series(1000)
        await asyncio.sleep(70)
        assert not site.gateway._core.deliveries.earlier_tags

    play(story)


@pytest.mark.parametrize("sections", [{}, {"journal": {"history": {"keep": "1d"}}}], ids=["plain", "history"])
@pytest.mark.parametrize("is_undone", [False, True])
@pytest.mark.parametrize(
    ("devices", "other"),
    [
        ({"d": device(tags={"b": tag(0), "a": tag(1)}), "e": device(2)}, 1100),
        ({"e": device(1), "d": device(2)}, 2000),
    ],
    ids=["tags", "devices"],
)
def test_values_keep_their_recorded_names_without_an_answer(play, devices, other, is_undone, sections):
    async def story(site):
        await site.begin(original := text({"d": device(1), "e": device(2)}, sections=sections))
        swapped = text(devices, sections=sections)
        assert "→" not in await site.review(swapped)
        await site.change(swapped, "restart")
        await site.change(original if is_undone else swapped, "restart")
        later = [1002, 1003] if is_undone else [other + 3]
        assert (await site.connect()).values("t/d/a") == sorted([1000, 1001, other + 1, other + 2, *later])

    play(story)


def test_a_batch_that_is_already_encoded_follows_a_swap_of_names(play):
    uplinks = {"u": {"kind": "http", "url": "http://127.0.0.1:8081/", "backoff": {"max": "2s"}}}
    bodies, status = [], [b"503 Busy"]

    async def serve(reader, writer):
        with contextlib.suppress(OSError, EOFError), contextlib.closing(writer):
            while True:
                head = await reader.readuntil(b"\r\n\r\n")
                bodies.append(
                    await reader.readexactly(int(re.search(rb"(?i)content-length: (\d+)", head)[1]))
                )
                writer.write(b"HTTP/1.1 %s\r\nContent-Length: 0\r\n\r\n" % status[0])

    async def story(site):
        await asyncio.start_server(serve, "127.0.0.1", 8081)
        await site.begin(text(uplinks=uplinks))
        assert b'"a":1000' in bodies[-1]
        await site.change(text({"d": device(tags={"b": tag(0, uid="a"), "a": tag(1, uid="b")})}, uplinks))
        bodies[:], status[0] = [], b"200 OK"
        await asyncio.sleep(20)
        assert set(re.findall(rb'"b":(\d+)', b"".join(bodies))) == {b"1000", b"1001", b"1002"}

    play(story)


def test_a_renamed_tag_keeps_the_name_that_its_receiver_expects(play):
    async def story(site):
        await site.begin(text(rename={"tag": {"a": "n1"}}))
        await site.change(text({"d": device(tags={"c": tag(0, uid="a")})}, rename={"tag": {"c": "n1"}}))
        assert (await site.connect()).values("t/d/n1") == site.series(1000)

    play(story)


def test_values_of_a_removed_tag_do_not_appear_as_those_of_its_namesake(play):
    async def story(site):
        await site.begin(text())
        await site.change(text({"d": device(tags={"a": tag(1, uid="b")})}))
        broker = await site.connect()
        assert broker.values("t/d/a-removed") == [1000, 1001]
        assert broker.values("t/d/a") == [1101, 1102]

    play(story)


@HOW
def test_waiting_values_keep_their_name_after_a_register_is_inserted(play, how):
    async def story(site):
        await site.begin(text())
        await site.change(text({"d": device(tags={"new": tag(0), "a": tag(1)})}), how)
        broker = await site.connect()
        assert broker.values("t/d/a") == [1000, 1001, 1101, 1102]
        assert broker.values("t/d/new") == [1001, 1002]

    play(story)


@pytest.mark.diagonal
@HOW
@pytest.mark.parametrize(
    ("tags", "is_set_aside"),
    [
        ({"a": tag(0, unit="W")}, True),
        ({"c": tag(0, unit="kW")}, True),
        ({"c": tag(0, unit="kW", uid="a")}, False),
    ],
    ids=["unit", "name", "name with uid"],
)
def test_sparkplug_sends_only_values_that_the_birth_describes(play, how, tags, is_set_aside):
    def with_tags(tags):
        return text({"d": device(tags=tags)}, {"u": uplink(kind="sparkplug")})

    async def story(site):
        await site.begin(with_tags({"a": tag(0, unit="kW")}))
        assert ("will be set aside" in await site.review(with_tags(tags))) == is_set_aside
        await site.change(with_tags(tags), how)
        await site.connect()
        await asyncio.sleep(70)
        assert await site.total("set_aside") == 2 * is_set_aside
        await site.change(with_tags({"c": tag(0, unit="kW", uid="a")}), how)
        await asyncio.sleep(20)
        assert [await site.total(term) for term in ("set_aside", "waiting", "dropped")] == [0, 0, 0]

    play(story)


@pytest.mark.parametrize("is_confirmed", [False, True])
def test_a_smaller_buffer_applies_once_it_is_confirmed(play, is_confirmed):
    async def story(site):
        await site.begin(text())
        await asyncio.sleep(100)
        smaller = text(buffer={"keep": "10s"})
        assert "oldest will be dropped" in await site.review(smaller)
        await site.begin_trial(smaller)
        await asyncio.sleep(30)
        assert not await site.total("dropped")
        await site.transact("confirm" if is_confirmed else "roll_back", "erik")
        await asyncio.sleep(60)
        assert bool(await site.total("dropped")) == is_confirmed

    play(story)


def announced(name):
    return text({name: device()}, retain=True, home_assistant=True)


def retained_for(broker, name):
    return [topic for topic in broker.retained if name in topic]


@HOW
def test_retained_topics_and_entities_of_an_old_name_are_cleared(play, how):
    async def story(site):
        await site.begin(announced("oven"))
        broker = await site.connect()
        assert len(retained_for(broker, "oven")) == 4
        await site.disconnect()
        assert "t/oven/a, t/oven/b" in await site.review(announced("kiln"))
        await site.change(announced("kiln"), how)
        await site.connect()
        await site.change(announced("kiln"), "restart")
        assert broker.values("t/oven/a") == [1000, 1001, 1002]
        assert (retained_for(broker, "oven"), len(retained_for(broker, "kiln"))) == ([], 4)
        assert broker.messages.count(("t/oven/a", b"")) == 1

    play(story)


def test_nothing_is_cleared_on_probation(play):
    async def story(site):
        await site.begin(announced("oven"))
        broker = await site.connect()
        await site.begin_trial(announced("kiln"))
        assert retained_for(broker, "kiln")
        await site.transact("roll_back", "erik")
        assert all(payload for topic, payload in broker.messages if "oven" in topic)
        assert not retained_for(broker, "kiln")

    play(story)


def test_a_topic_that_moves_to_another_uplink_of_its_broker_is_not_cleared(play):
    def through(name, other):
        rules = [{"uplink": name, "topic": TOPIC, "retain": True}, {"uplink": other, "topic": "x"}]
        uplinks = {key: uplink(client_id=key, status=False) for key in "uv"}
        return text(uplinks=uplinks, sections={"publish": rules})

    async def story(site):
        await site.begin(through("u", "v"))
        broker = await site.connect()
        await site.change(through("v", "u"))
        assert all(payload for _, payload in broker.messages)

    play(story)


@pytest.mark.parametrize("has_files", [False, True])
def test_an_upgrade_may_come_with_a_rename(play, has_files):
    async def story(site):
        await site.begin(text())
        await site.stop()
        file = AtomicFile(RealFileSystem(), site.state / "renamed-uplinks")
        file.write(json.dumps({"senders": json.loads(file.read())["senders"]}).encode())
        for name in ["earlier-tags"] if has_files else ["earlier-tags", "renamed-uplinks", "publish-rules"]:
            (site.state / name).unlink()
        site.configure(text(uplinks={"v": uplink()}))
        await site.start()
        assert (await site.connect()).values("t/d/a") == [1000, 1001]

    play(story)


@pytest.mark.parametrize(
    ("devices", "topic"),
    [
        ({"e": device(1, uid="d"), "d": device(2, uid="e")}, "t/e/a"),
        ({"d": device(tags={"b": tag(0, uid="a"), "a": tag(1, uid="b")})}, "t/d/b"),
        ({"d": device(2, uid="e")}, "t/d-removed/a"),
        ({"d": device(tags={"a": tag(1, uid="b")})}, "t/d/a-removed"),
    ],
)
def test_an_upgrade_may_come_with_a_swap(play, devices, topic):
    async def story(site):
        await site.begin(text({"d": device(1), "e": device(2)}))
        await site.stop()
        (site.state / "earlier-tags").unlink()
        site.configure(text(devices))
        await site.start()
        await site.change(text(devices), "restart")
        broker = await site.connect()
        assert broker.values(topic)[:2] == [1000, 1001]
        assert min(broker.values("t/d/a")) >= 1100

    play(story)


def test_records_with_uids_keep_their_names_without_the_earlier_tags(play):
    async def story(site):
        await site.begin(text({"e": device(1, uid="d"), "d": device(2, uid="e")}))
        await site.stop()
        (site.state / "earlier-tags").unlink()
        await site.start()
        assert (await site.connect()).values("t/e/a") == [1000, 1001]

    play(story)


def test_a_swap_is_stored_before_its_first_record(play, monkeypatch):
    async def story(site):
        await site.begin(text({"d": device(1), "e": device(2)}))
        with monkeypatch.context() as patch:
            patch.setattr(site.gateway._environment, "is_hung", lambda thread: "journal-read" in thread.name)
            await site.change(swapped := text({"e": device(1, uid="d"), "d": device(2, uid="e")}))
            await site.change(swapped, "restart")
        assert (await site.connect()).values("t/e/a") == site.series(1000)

    play(story)


@HOW
def test_waiting_values_keep_their_names_when_an_insertion_is_undone(play, how):
    def block(names):
        return text({"d": device(tags={name: tag(at, write={}) for at, name in enumerate(names)})})

    async def story(site):
        await site.begin(block("ab"))
        broker = await site.connect()
        await site.change(block("nab"), how)
        await site.disconnect()
        waiting = site.step
        await site.change(block("ab"), how)
        await site.connect()
        assert 1100 + waiting in broker.values("t/d/a")
        assert 1200 + waiting in broker.values("t/d/b")

    play(story)
