"""The MQTT driver with mosquitto as the broker, and its clients as the device."""

import asyncio
import subprocess

import pytest

from gateway.core.command import Outcome
from tests.drivers.mqtt.mqtt_driver_rig import Rig
from tests.support.peers import mosquitto, require

pytestmark = pytest.mark.interop

PLUG = {
    "topic": "plug",
    "availability": "./up",
    "tags": {
        "n": {"at": "n", "type": "int"},
        "relay": {"at": "relay", "type": "bool", "write": {"topic": "./set", "within": "60s"}},
    },
}


@pytest.fixture
def broker(tmp_path):
    with mosquitto(tmp_path) as running:
        yield running


def client(program, broker, *arguments):
    return [require(program), "-h", "127.0.0.1", "-p", str(broker.port), "-q", "1", *arguments]


async def publish(broker, *lines, options=()):
    source = ["-l"] if len(lines) > 1 else ["-m", lines[0]]
    command = client("mosquitto_pub", broker, "-t", "plug", *source, *options)
    await asyncio.to_thread(subprocess.run, command, input="\n".join(lines).encode(), check=True)


@pytest.mark.parametrize("version", ["5", "3.1.1"])
def test_retained_and_queued_messages_are_uncertain(tmp_path, broker, version):
    async def main():
        await publish(broker, '{"n": 1}', options=["-r"])
        async with Rig(tmp_path, {"a": PLUG}, broker.port, version=version).running() as rig:
            await rig.until(lambda: rig.last("a/n"))
            await publish(broker, '{"n": 2}')
            await rig.until(lambda: rig.last("a/n")[0] == 2)
        assert rig.history("a/n") == [(1, "uncertain/stale"), (2, "good")]

        await publish(broker, '{"n": 3}')
        async with Rig(tmp_path, {"a": PLUG}, broker.port, version=version).running() as rig:
            await publish(broker, '{"n": 4}')
            await rig.until(lambda: 4 in dict(rig.history("a/n")))
        assert rig.history("a/n")[:-1] == [(3, "uncertain/stale")]  # not the older retained message

    asyncio.run(main())


def test_unreadable_messages_do_not_block_the_next(tmp_path, broker):
    """Mosquitto stops sending once 20 messages of a 3.1.1 client are unacknowledged."""

    async def main():
        rig = Rig(tmp_path, {"a": PLUG}, broker.port, version="3.1.1", max_message="100B")
        async with rig.running():
            await publish(broker, *["{oops", "1" * 200] * 30, '{"n": 1}')
            await rig.until(lambda: rig.last("a/n"))
            report = rig.report()
            assert report.counters["unreadable messages"] == 60
            assert [device.failures for device in report.devices] == [60]
            assert "unreadable message on 'plug'" in report.warning

    asyncio.run(main())


def test_a_command_is_verified_and_the_last_will_marks_the_device(tmp_path, broker):
    will = ["--will-topic", "plug/up", "--will-payload", "offline"]

    async def main():
        await publish(broker, '{"relay": false}', options=["-r"])
        command = client("mosquitto_sub", broker, "-t", "plug", "-t", "plug/set", *will)
        device = await asyncio.create_subprocess_exec(*command, stdout=subprocess.PIPE)
        try:
            await device.stdout.readline()  # the retained message, so it has subscribed
            async with Rig(tmp_path, {"a": PLUG}, broker.port).running() as rig:
                writing = asyncio.create_task(rig.write("a/relay", True))
                assert await device.stdout.readline() == b"true\n"
                assert not writing.done()
                await publish(broker, '{"relay": "ON"}')
                assert (await writing).outcome is Outcome.VERIFIED
                device.kill()
                await rig.until(lambda: rig.last("a/relay") == (None, "bad/comm-lost"))
                assert (await rig.write("a/relay", False)).outcome is Outcome.REJECTED
        finally:
            if device.returncode is None:
                device.kill()
            await device.communicate()

    asyncio.run(main())


@pytest.mark.parametrize("version", ["5", "3.1.1"])
def test_a_device_that_returns_late_gets_only_commands_without_expiry(tmp_path, broker, version):
    tags = {"n": {"type": "int", "write": {"topic": "./set", "within": "1ms"}}}
    lamp = {"topic": "lamp", "sleeps": True, "tags": tags}
    device = client("mosquitto_sub", broker, "-t", "lamp/set", "-c", "-i", "lamp")

    async def main():
        for value, keys in enumerate([{"command_expiry": "1s"}, {"command_expiry": "never"}, {}]):
            async with Rig(tmp_path, {"a": lamp}, broker.port, version=version, **keys).running() as rig:
                if not keys and version == "5":
                    await rig.write("a/n", 9, ttl_s=1)
                assert (await rig.write("a/n", value)).outcome is Outcome.UNKNOWN
        await asyncio.sleep(2.1 if version == "5" else 0)  # the broker's clock counts whole seconds

    subprocess.run([*device, "-E"], check=True)
    asyncio.run(main())
    assert subprocess.check_output([*device, "-C", "2"]).split() == [b"1", b"2"]


@pytest.mark.parametrize(
    ("link", "device", "write", "expected"),
    [
        ({}, {}, {}, [10]),
        ({}, {}, {"within": "20500ms"}, [21]),
        ({"version": "3.1.1"}, {}, {}, None),
        ({}, {"sleeps": True}, {}, []),
        ({}, {}, {"verify": "none"}, []),
        ({"version": "3.1.1"}, {"sleeps": True}, {}, []),
        ({"version": "3.1.1"}, {}, {"verify": "none"}, []),
        ({"version": "3.1.1", "command_expiry": "never"}, {}, {}, []),
        ({"command_expiry": "never"}, {}, {}, []),
        ({"command_expiry": "5s"}, {"sleeps": True}, {}, [5]),
    ],
)
def test_a_command_expires_unless_its_loss_would_go_unnoticed(
    tmp_path, broker, link, device, write, expected
):
    """`expected` has the queued message's expiry, if it has one. With None, the broker has queued nothing."""
    lamp = {"topic": "lamp", "tags": {"n": {"type": "int", "write": {"topic": "./set", **write}}}, **device}
    reader = client("mosquitto_sub", broker, "-t", "lamp/set", "-c", "-i", "lamp", "-V", "5")

    async def main():
        async with Rig(tmp_path, {"a": lamp}, broker.port, **link).running() as rig:
            is_sent = asyncio.Event()
            command = asyncio.create_task(rig.write("a/n", 1, is_sent.set))
            await rig.until(lambda: is_sent.is_set() or command.done())
            command.cancel()

    subprocess.run([*reader, "-E"], check=True)
    asyncio.run(main())
    subprocess.run(client("mosquitto_pub", broker, "-t", "lamp/set", "-m", "last", "-q", "1"), check=True)
    queued = subprocess.check_output([*reader, "-C", "1", "-F", "%p %E"], text=True).split()
    assert queued[0] == ("last" if expected is None else "1")
    assert list(map(int, queued[1:])) == pytest.approx(expected or [], abs=3)


def test_a_burst_of_commands_waits_for_the_window_of_the_broker(tmp_path, broker):
    tags = {"n": {"type": "int", "write": {"topic": "./set", "verify": "none"}}}
    lamps = {f"lamp{number}": {"topic": f"lamp{number}", "tags": tags} for number in range(200)}

    async def main():
        async with Rig(tmp_path, lamps, broker.port).running() as rig:
            return await asyncio.gather(*(rig.write(f"{name}/n", 1) for name in lamps))

    assert {result.outcome for result in asyncio.run(main())} == {Outcome.SENT}
