"""Decoders of plug-in files, with MQTT, HTTP and text devices. The processes are real, and so is time."""

import asyncio
import contextlib

import pytest

from driver_conformance import listen
from drivers.mqtt import decoding
from drivers.mqtt.plugin import PLUGIN
from gateway.aio.clock import SystemClock
from gateway.core import quality as q
from gateway.core.contracts.browse import BrowseQuery, BrowseTarget
from gateway.features.demo.ports import free_port
from gateway.kit.messages import decoders
from gateway.kit.messages.dry_run import explain_payload
from gateway.kit.mqtt import held_messages
from gateway.kit.mqtt.subscriber import Delivery
from gateway.kit.simulate.mqtt_broker import local_broker
from gateway.pipeline.plan.compiled import compile_site
from tests.aio.memory import until
from tests.drivers.http.http_rig import WEBHOOK, Disk, load_site
from tests.drivers.http.scripted_server import response, server
from tests.drivers.http.webhook_sender import request, send
from tests.drivers.mqtt.mqtt_driver_rig import Rig, compile_link
from tests.support.declared_limits import reaches
from tests.support.plugin_files import plugins
from tests.support.timeouts import scaled_timeout

__all__ = ["plugins"]
pytestmark = pytest.mark.slow

SOURCE = """
    @decoder
    def decode(payload):
        while payload == b"hang" and not os.path.exists(__file__ + ".go"):
            time.sleep(0.01)
        return None if payload == b"skip" else {"v": 4 if payload == b"hang" else int(payload, 16)}
"""
DEVICE = {"decoder": "hexes.decode", "tags": {"v": {"at": "v", "type": "int"}}}
DROPPED = "messages that could not wait for a decoder"
DEVICES = {"a": {"topic": "a", "availability": "a/up", **DEVICE}, "b": {"topic": "b", "tags": {"v": {}}}}


@pytest.fixture(autouse=True)
def file(plugins):
    return plugins.write("hexes", SOURCE)


def with_broker(folder, scenario, devices=DEVICES):
    async def main():
        port = free_port()
        async with local_broker("127.0.0.1", port), Rig(folder, devices, port).running() as rig:
            await scenario(rig, rig.driver._subscriber.publish)

    asyncio.run(main())


def test_a_slow_decoder_keeps_its_devices_order_and_delays_no_other(tmp_path, file):
    async def scenario(rig, publish):
        for payload in ("0a", "hang", "zz", "skip"):
            await publish("a", payload.encode())
        await publish("a/up", b"offline")
        await publish("b", b"1")
        await rig.until(lambda: rig.last("b/v") == (1, "good") and not rig.driver._subscriber._uncommitted)
        assert (tmp_path / "mqtt/line.undecoded").exists()
        assert (4, "good") not in rig.history("a/v")
        file.with_suffix(".py.go").touch()
        await rig.until(lambda: not (tmp_path / "mqtt/line.undecoded").exists())
        assert [value for value, _ in rig.history("a/v")] == [10, 4, None]
        assert rig.report().counters["unreadable messages"] == 1
        assert "hexes.py, line 7 raised ValueError" in rig.report().warning

    with_broker(tmp_path, scenario)


def test_an_ignored_message_is_no_fault(tmp_path):
    async def scenario(rig, publish):
        await publish("a", b"skip")
        await publish("s/new", b"skip")
        await rig.until(lambda: rig.report().counters["messages"] == 2 and not rig.driver._decoding._lanes)
        assert (rig.report().warning, rig.status("a")[0]) == ("", "unknown")

    with_broker(tmp_path, scenario, {"a": {"topic": "a", **DEVICE}, "s": {"topic": "s/+", **DEVICE}})


def test_messages_wait_for_a_missing_file_also_across_a_restart(tmp_path, file, plugins):
    async def fail(rig, publish):
        await publish("a", b"01")
        await rig.until(lambda: rig.last("a/v") == (1, "good"))
        file.unlink()
        await publish("a", b"02")
        await publish("a", b"03", qos=0)
        await rig.until(lambda: rig.last("a/v") == (None, "bad/comm-lost"))
        assert "hexes.py does not exist" in rig.report().losses[0]
        await rig.until(lambda: not rig.driver._decoding._unsaved)
        await rig.until(lambda: all(saved.is_committed() for saved in rig.driver._decoding._file._messages))

    async def recover(rig, _publish):
        await rig.until(lambda: rig.last("a/v") == (3, "uncertain/stale+possible-repeat"))
        assert [value for value, _ in rig.history("a/v")][-2:] == [2, 3]
        assert not rig.report().warning

    with_broker(tmp_path, fail)
    plugins.write("hexes", SOURCE)
    with_broker(tmp_path, recover)


@reaches("gateway.aio.plugin_calls.protocol.DECODER_TIMEOUT_S")
def test_a_device_whose_messages_hang_costs_others_nothing_after_the_first(tmp_path, monkeypatch):
    async def scenario(rig, publish):
        monkeypatch.setattr(decoders, "DECODER_TIMEOUT_S", 0.3)
        await publish("a", b"hang")
        await rig.until(lambda: rig.report().counters["unreadable messages"] == 1)
        monkeypatch.setattr(decoders, "DECODER_TIMEOUT_S", 600)
        monkeypatch.setattr(held_messages, "HELD_MAX", 2)
        for number in range(5):
            await publish("a", b"hang")
            await publish("c", b"%d" % number)
        await rig.until(lambda: len(rig.history("c/v")) == 5 and not rig.driver._subscriber._uncommitted)
        assert [value for value, _ in rig.history("c/v")] == [0, 1, 2, 3, 4]
        assert rig.report().counters[DROPPED] >= 3  # beyond the file's limit

    with_broker(tmp_path, scenario, {name: {"topic": name, **DEVICE} for name in "ac"})


@pytest.mark.parametrize(("names", "dropped"), [("a", 0), ("ab", 3)])
def test_a_missing_file_stops_the_link_only_if_no_other_device_could_be_read(
    tmp_path, file, monkeypatch, names, dropped
):
    monkeypatch.setattr(held_messages, "HELD_MAX", 2)
    monkeypatch.setattr(decoding, "_CURRENT_NS", 0)
    file.unlink()

    async def scenario(rig, publish):
        for _ in range(5):
            await publish("a", b"01")
        await rig.until(lambda: rig.report().counters.get(DROPPED, 0) == dropped and rig.report().losses)
        if dropped:
            await rig.until(lambda: not rig.driver._subscriber._uncommitted)
        else:
            await rig.until(lambda: "all messages wait at the broker" in rig.driver._decoding.warning)

    with_broker(tmp_path, scenario, {name: DEVICES[name] for name in names})


def test_waiting_messages_whose_topic_is_no_longer_read_are_counted(tmp_path, file):
    file.unlink()

    async def scenario(rig, publish):
        await publish("a", b"01")
        await rig.until((tmp_path / "mqtt/line.undecoded").exists)
        rig.driver.adapt(compile_link(tmp_path, {"a": {"topic": "moved", **DEVICE}}))
        await rig.until(lambda: not (tmp_path / "mqtt/line.undecoded").exists())
        assert rig.report().counters[DROPPED] == 1

    with_broker(tmp_path, scenario)


def test_a_reload_gives_waiting_messages_their_new_format(tmp_path, file):
    file.unlink()

    async def scenario(rig, publish):
        await publish("a", b'{"v": 1}')
        await rig.until(lambda: rig.report().warning)
        rig.driver.adapt(compile_link(tmp_path, {"a": {"topic": "a", "tags": DEVICE["tags"]}}))
        await publish("a", b'{"v": 2}')
        await rig.until(lambda: rig.last("a/v") == (2, "good"))
        assert [value for value, _ in rig.history("a/v")] == [None, 1, 2]

    with_broker(tmp_path, scenario)


@reaches("drivers.mqtt.decoding.WAITING_BYTES_MAX")
def test_waiting_messages_with_qos_0_are_bounded_and_their_loss_is_counted(tmp_path, file, monkeypatch):
    monkeypatch.setattr(decoding, "WAITING_BYTES_MAX", 1000)
    file.unlink()

    async def scenario(rig, _publish):
        rig.driver._receive([Delivery("a", b"01", qos=0)] * 5)
        assert rig.report().counters[DROPPED] == 2

    with_broker(tmp_path, scenario)


def test_a_pattern_discovers_devices_by_decoded_fields_also_after_a_restart(tmp_path):
    proposed = []

    async def add_devices(_pattern, devices):
        proposed.extend(devices)
        await asyncio.Event().wait()

    async def main():
        port, devices = free_port(), {"s": {"topic": "s/+", **DEVICE}}
        async with local_broker("127.0.0.1", port):
            for count in (1, 2):
                rig = Rig(tmp_path, devices, port)
                rig.driver.report_devices_to(add_devices)
                async with rig.running():
                    if count == 1:
                        await rig.driver._subscriber.publish("s/bad", b"zz")
                        await rig.driver._subscriber.publish("s/good", b"01")
                    await rig.until(lambda count=count: len(proposed) == count)
                    await rig.until(lambda rig=rig: not rig.driver._subscriber._uncommitted)
        assert ["good" in str(device) for device in proposed] == [True, True]

    asyncio.run(main())


def test_find_tags_lists_decoded_fields(tmp_path):
    async def scenario(rig, publish):
        await publish("a", b"0a", retain=True)
        spec = rig.parts.devices["a"].spec
        browser = PLUGIN.browse()(
            BrowseTarget(link=rig.parts.link, device=spec, clock=rig.clock, live=None, state=tmp_path)
        )
        async with contextlib.AsyncExitStack() as stack, asyncio.timeout(scaled_timeout(10)):
            stack.push_async_callback(browser.close)
            while not (await browser.page(BrowseQuery())).nodes:  # noqa: ASYNC110 - test code
                await asyncio.sleep(0.01)
            assert [node.label for node in (await browser.page(BrowseQuery(parent="a"))).nodes] == ["v"]

    with_broker(tmp_path, scenario)


def test_commands_without_a_gateway_call_the_decoder(tmp_path):
    plan = compile_link(tmp_path, DEVICES).devices["a"]
    assert explain_payload(plan.spec, plan.selector(plan.feeds[0]), "v", b"ff").value == 255


@contextlib.asynccontextmanager
async def running(folder, link):
    disk = Disk()
    driver = compile_site(load_site(folder, link, {"d": DEVICE})).links["web"]
    driver = driver.make_driver(sink=disk, clock=SystemClock())
    async with asyncio.timeout(scaled_timeout(20)), asyncio.TaskGroup() as tasks:
        task = tasks.create_task(driver.run())
        await until(lambda: driver.report(0).is_up)
        yield driver, disk
        task.cancel()


def test_a_webhook_responds_with_the_outcome(tmp_path, file):
    async def main():
        async with running(tmp_path, WEBHOOK) as (driver, disk):
            statuses = [(await send(driver, request(body, "POST /d")))[0] for body in (b"0a", b"zz")]
            file.unlink()
            statuses.append((await send(driver, request(b"0b", "POST /d")))[0])
            assert (statuses, disk.history("d/v")) == ([200, 400, 503], [(10, q.GOOD)])

    asyncio.run(main())


def test_a_polled_body_that_cannot_be_decoded_is_bad(tmp_path):
    async def main():
        responses = {"/d": response(b"0a")}
        async with server(responses) as (url, _), running(tmp_path, {"url": f"{url}/d"}) as (driver, disk):
            await until(lambda: disk.batches)
            responses["/d"] = response(b"zz")
            driver.read_now("d")
            await until(lambda: disk.last("d/v")[1] & q.BAD)
            assert disk.history("d/v")[0] == (10, q.GOOD)
            assert "hexes.py, line 7 raised ValueError" in driver.report(0).reason

    asyncio.run(main())


def test_lines_of_text_keep_their_order(tmp_path):
    async def serve(_reader, writer):
        await asyncio.sleep(1)  # a line at once might be the rest of one
        writer.write(b"".join(b"%x\n" % number for number in range(450)) + b"zz\n")

    async def main():
        async with contextlib.AsyncExitStack() as stack:
            link = {"driver": "text", "host": f"127.0.0.1:{await listen(stack, serve)}"}
            async with running(tmp_path, link) as (driver, disk):
                await until(lambda: disk.batches and disk.last("d/v")[1] & q.BAD)
                assert [value for value, _ in disk.history("d/v")] == [*range(450), None]
                assert "hexes.py, line 7 raised ValueError" in driver.report(0).warning

    asyncio.run(main())


def test_a_stop_marks_the_lines_that_wait_for_a_decoder(tmp_path, monkeypatch):
    async def serve(_reader, writer):
        writer.write(b"1\n2\n")
        await asyncio.Event().wait()

    async def main():
        is_asked = asyncio.Event()

        async def never_respond(*_):
            is_asked.set()
            await asyncio.Event().wait()

        monkeypatch.setattr(decoders.Decoders, "decode_first", never_respond)
        async with contextlib.AsyncExitStack() as stack:
            link = {"driver": "text", "host": f"127.0.0.1:{await listen(stack, serve)}"}
            async with running(tmp_path, link) as (_, disk):
                await is_asked.wait()
        assert disk.history("d/v") == [(None, q.BAD | q.INVALID)]

    asyncio.run(main())
