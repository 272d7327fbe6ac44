"""Which messages discover a device, and how they are held until it is added."""

from __future__ import annotations

import asyncio
import time
from types import SimpleNamespace

import pytest

from drivers.mqtt.discovery import NO_DEVICE, Discovery
from drivers.mqtt.wildcards import without_overlaps
from gateway.config.load import load
from gateway.kit.mqtt.held_messages import HELD_MAX, HELD_MAX_BYTES, HeldMessages
from gateway.kit.mqtt.subscriber import Delivery
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.support.declared_limits import reaches

CLOCK = SimpleNamespace(wall_ns=lambda: 100, monotonic_ns=time.monotonic_ns)
TASMOTA = 'topic: "+", availability: "tele/{topic}/LWT", tags: {t: {at: t, topic: "tele/{topic}/SENSOR"}}'
TAGS = "tags: {t: {at: t}}"


def discover(folder, keys, messages):
    """Offer messages, and return the discovery and the devices that it asks to add."""
    (folder / "gateway.yaml").write_text(
        'version: 1\ngateway: {name: gw}\nlinks: {l: {driver: mqtt, url: "mqtt://127.0.0.1"}}\n'
        f"devices: {{room: {{link: l, {keys}}}}}\n"
    )
    parts = compile_site(load(folder, kinds(state=folder))).links["l"]
    discovery, found = Discovery(parts, sink=None, clock=CLOCK, read=None, read_availability=None), []
    discovery.set_state_dir(folder)
    discovery.adapt(parts)

    async def main():
        asked = asyncio.Event()

        async def add_devices(_pattern, devices):
            found.extend((device.label, device.keys["topic"]) for device in devices)
            asked.set()
            await asyncio.Event().wait()

        discovery.add_devices = add_devices
        if [receipt for topic, payload in messages if (receipt := discovery.offer(Delivery(topic, payload)))]:
            task = asyncio.create_task(discovery.run())
            await asked.wait()
            task.cancel()

    asyncio.run(main())
    return discovery, found


@pytest.mark.parametrize(
    ("keys", "topic", "payload", "expected"),
    [
        (f"topic: a/+/b/+, {TAGS}", "a/1/b/2", b'{"t":1}', [("1/2", "a/1/b/2")]),
        (f'topic: "a/#", {TAGS}', "a/1/2", b'{"t":null}', [("1/2", "a/1/2")]),
        (f'topic: "a/#", {TAGS}', "a", b'{"t":1}', [("", "a")]),
        (f'topic: "a/#", exclude: a/bridge, {TAGS}', "a/bridge/log", b'{"t":1}', []),
        (f'topic: "#", {TAGS}', "$SYS/x", b'{"t":1}', []),
        (f"topic: a/+, {TAGS}", "a/1", b'{"other":1}', []),
        (f"topic: a/+, {TAGS}", "a/1", b"{", []),
        (f"topic: a/+, {TAGS}", "a/{device}", b'{"t":1}', []),
        (f"topic: a/+, where: {{model: 7}}, {TAGS}", "a/1", b'{"t":1,"model":8}', []),
        (f"topic: a/+, where: {{model: 7}}, {TAGS}", "a/1", b'{"t":1,"model":7}', [("1", "a/1")]),
        ("topic: a/+, tags: {t: {}}", "a/1", b"21.5", [("1", "a/1")]),
        ("topic: a/+, tags: {t: {}}", "a/1", b"", []),
        (TASMOTA, "tele/plug/SENSOR", b'{"t":1}', [("plug", "plug")]),
        (TASMOTA, "tele/plug/LWT", b"Online", []),
    ],
)
def test_only_a_message_with_values_discovers_a_device(tmp_path, keys, topic, payload, expected):
    discovery, found = discover(tmp_path, keys, [(topic, payload)])
    assert (found, discovery.ignored.counts.get(NO_DEVICE, 0)) == (expected, 1 - len(expected))


@pytest.mark.parametrize(
    ("keys", "topic", "payload", "is_reported"),
    [
        (f"topic: a/+, {TAGS}", "a/1", b'{"other":1}', True),
        (f"topic: a/+, {TAGS}", "a/1", b"{", True),
        (f"topic: a/+, {TAGS}", "a/1", b"", False),
        (f"topic: a/+, exclude: a/1, {TAGS}", "a/1", b"{", False),
        (f"topic: a/+, where: {{model: 7}}, {TAGS}", "a/1", b'{"model":7}', True),
        (f"topic: a/+, where: {{model: 7}}, {TAGS}", "a/1", b"{", True),
        (f"topic: a/+, where: {{model: 7}}, {TAGS}", "a/1", b'{"t":1,"model":8}', False),
        (TASMOTA, "tele/plug/LWT", b"Online", False),
    ],
)
def test_an_ignored_message_is_reported_unless_it_is_excluded(tmp_path, keys, topic, payload, is_reported):
    discovery, _ = discover(tmp_path, keys, [(topic, payload)])
    assert discovery.ignored.counts == {NO_DEVICE: 1}
    assert [topic in warning for warning in discovery.ignored.warnings()] == [True] * is_reported


@reaches("gateway.config.resolve.device_patterns.DiscoveringDevice.max_devices")
def test_devices_beyond_the_limit_are_ignored_and_reported(tmp_path):
    messages = [(f"a/{number}", b'{"t":1}') for number in (*range(205), 0)]
    discovery, found = discover(tmp_path, f"topic: a/+, {TAGS}", messages)
    assert (len(found), discovery.ignored.counts[NO_DEVICE], discovery.levels()[0].depth) == (200, 5, 201)
    assert "room has reached max_devices: 200, so 'a/200'" in discovery.warnings[0]


@reaches("gateway.kit.mqtt.held_messages.HELD_MAX", "gateway.kit.mqtt.held_messages.HELD_MAX_BYTES")
@pytest.mark.parametrize(("size", "fitting"), [(1, HELD_MAX), (HELD_MAX_BYTES // 4, 3)])
def test_held_messages_are_limited(tmp_path, size, fitting):
    held = HeldMessages(tmp_path / "held", CLOCK)
    messages = [held.add(Delivery("a", bytes(size))) for _ in range(fitting + 1)]
    assert (messages.index(None), held.level().lost) == (fitting, 1)
    held.remove(messages[:1])
    assert held.add(Delivery("a", bytes(size))) is not None


async def committed(message):
    event = asyncio.Event()
    message.on_commit(event.set)
    await event.wait()


def test_committed_messages_survive_a_write_that_is_cut_anywhere(tmp_path):
    path = tmp_path / "held"

    async def main():
        held, sizes = HeldMessages(path, CLOCK), []
        task = asyncio.create_task(held.run())
        for payload in b"one", b"two":
            await committed(held.add(Delivery("a", payload, received_ns=40)))
            sizes.append(path.stat().st_size)
        task.cancel()
        data = path.read_bytes()
        for size in range(sizes[0] - 1, sizes[1] + 1):
            path.write_bytes(data[:size])
            loaded = [one.delivery for one in await HeldMessages(path, CLOCK).load()]
            count = sum(size >= end for end in sizes)
            assert [(one.payload, one.received_ns) for one in loaded] == [(b"one", 40), (b"two", 40)][:count]

    asyncio.run(main())


def test_message_is_not_committed_while_it_cannot_be_written(tmp_path, monkeypatch):
    monkeypatch.setattr("gateway.kit.mqtt.held_messages._RETRY_S", 0.001)
    (tmp_path / "folder").touch()

    async def main():
        held = HeldMessages(tmp_path / "folder/held", CLOCK)
        message, task = held.add(Delivery("a", b"1")), asyncio.create_task(held.run())
        while not held.error:  # noqa: ASYNC110 - there is no event for it
            await asyncio.sleep(0)
        assert not message.is_committed()
        (tmp_path / "folder").unlink()
        await committed(message)
        assert not held.error
        task.cancel()

    asyncio.run(main())


def test_covered_filters_are_not_subscribed():
    assert without_overlaps(["a/1", "a/+", "b/+/c", "b/#", "a/1/x", "a/+"]) == ["a/+", "b/#", "a/1/x"]
