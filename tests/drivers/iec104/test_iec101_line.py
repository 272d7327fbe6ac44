"""The IEC 60870-5-101 controlling station, with simulated stations in virtual time."""

import asyncio
import random
from functools import partial

import pytest

from drivers.iec104.wire import ft12
from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.terms import Cause, TypeId
from gateway.core.batch import BatchCause
from gateway.core.command import Outcome
from gateway.core.errors import ConfigError
from tests.drivers.iec104.line_rig import CODEC, DeviceServer, addressed_to, site
from tests.drivers.iec104.plant import compile_parts, driven
from tests.support.seeds import seeds
from tests.support.virtual_time import now_ns

both_procedures = pytest.mark.parametrize("is_balanced", [False, True])


def drive(script, *, is_balanced=False, addresses=(3,)):
    async def started(rig):
        await asyncio.sleep(2)
        assert rig.shown.points["rtu/count"] == (0, "good")
        await script(rig, rig.station)

    text = site(f"balanced: {str(is_balanced).lower()}", neighbour=len(addresses) > 1)
    return driven(text, started, station=partial(DeviceServer, addresses, is_balanced=is_balanced))


def events(rig, device="rtu"):
    batches = [batch for batch in rig.shown.batches if batch.cause is BatchCause.EVENT]
    rows = [row for batch in batches for row in batch.rows()]
    return [value for point, value, *_ in rows if point.name == f"{device}/count" and value is not None]


@both_procedures
def test_an_event_is_acknowledged_only_when_it_is_on_disk(is_balanced):
    async def script(rig, server):
        rig.shown.commits = False
        server.add_events(3)
        await asyncio.sleep(30)
        assert (events(rig), server.unacknowledged()) == ([1], [1, 2, 3])
        assert not rig.driver.offline_reason("rtu")
        rig.shown.commits = True
        rig.shown.commit()
        await asyncio.sleep(5)
        assert (events(rig), server.unacknowledged()) == ([1, 2, 3], [])

    drive(script, is_balanced=is_balanced)


@both_procedures
@pytest.mark.parametrize("disk", ["slow", "failed", "failed, and the line was cut"])
def test_a_command_does_not_wait_for_the_disk(is_balanced, disk):
    async def script(rig, server):
        rig.shown.commits, rig.shown.blocked = False, disk != "slow"
        server.add_events(5)
        await asyncio.sleep(0.5)
        if "cut" in disk:
            server.network.wire.reset()
        await asyncio.sleep(15)
        started_ns = now_ns()
        assert (await rig.command("breaker", 2)).outcome is Outcome.SENT
        assert now_ns() - started_ns < 1.5e9
        assert server.unacknowledged() == []
        server.network.wire.reset()  # what the command acknowledged exists only in the gateway
        await asyncio.sleep(5)
        rig.shown.commits, rig.shown.blocked = True, False
        rig.shown.commit()
        await asyncio.sleep(10)
        assert events(rig) == [1, 2, 3, 4, 5]
        assert rig.shown.points["rtu/count"] == (5, "good")

    drive(script, is_balanced=is_balanced)


def test_a_dead_station_does_not_block_the_line():
    async def script(rig, server):
        server.outward = lambda data: b"" if addressed_to(data) == 4 else data
        await asyncio.sleep(10)
        assert rig.shown.points["other/count"] == (None, "bad/comm-lost")
        assert rig.driver.offline_reason("other") == "no response from link address 4 within 1 s"
        assert rig.driver.report(now_ns()).is_up
        server.sent.clear()
        for number in range(1, 51):
            server.add_events()
            await asyncio.sleep(1.2)
            assert rig.shown.points["rtu/count"] == (number, "good")
        assert sum(addressed_to(data) == 4 for data in server.sent) <= 6
        server.add_events(2, address=4)
        server.outward = lambda data: data
        await asyncio.sleep(12)
        assert (events(rig, "other"), rig.driver.devices["other"].state) == ([1, 2], "ok")

    drive(script, addresses=(3, 4))


@both_procedures
@seeds(3, of=8)
def test_noise_and_cuts_neither_lose_nor_repeat_an_event_or_a_command(is_balanced, seed):
    rng = random.Random(seed)

    def damage(data):
        if not data or rng.random() > 0.15:
            return data
        at = rng.randrange(len(data))
        return rng.choice([b"", data[:at], data[:at] + bytes([data[at] ^ 4]) + data[at + 1 :]])

    async def script(rig, server):
        server.inward = server.outward = damage
        for _ in range(40):
            server.add_events(rng.randrange(4))
            if rng.random() < 0.15:
                server.network.wire.reset()
            before = len(server.commands)
            outcome = (await rig.command("breaker", rng.choice([1, 2]))).outcome
            executed = len(server.commands)
            await asyncio.sleep(rng.uniform(0, 4))
            assert len(server.commands) == executed, "sent after its result"
            assert executed - before in {Outcome.SENT: {1}, Outcome.UNKNOWN: {0, 1}}.get(outcome, {0})
        server.inward = server.outward = lambda data: data
        await asyncio.sleep(60)
        assert events(rig) == list(range(1, server.count[3] + 1))
        assert server.commands

    drive(script, is_balanced=is_balanced)


def test_a_lost_response_is_requested_again_before_any_reset():
    """lib60870 and others discard their last response when the link is reset."""

    async def script(rig, server):
        server.inward = lambda _data: b""
        server.add_events()
        server.sent.clear()
        await asyncio.sleep(20)
        server.inward = lambda data: data
        await asyncio.sleep(20)
        assert events(rig) == [1]
        assert bytes.fromhex("1040034316") not in server.sent

    drive(script)


@both_procedures
def test_a_restarted_station_is_reset_and_interrogated(is_balanced):
    async def script(rig, server):
        server.line = DeviceServer(is_balanced=is_balanced).line
        server.count[3] = 77
        await rig.command("breaker", 1)
        await asyncio.sleep(20)
        assert rig.shown.points["rtu/count"] == (77, "good")

    drive(script, is_balanced=is_balanced)


def test_a_command_that_a_full_station_never_took_is_rejected_and_not_sent_later():
    async def script(rig, server):
        full = ft12.encode(ft12.Frame(ft12.DFC | ft12.Response.NO_DATA, 3), 1)
        server.inward = lambda data: data and full
        await asyncio.sleep(1)
        result = await rig.command("breaker", 2)
        assert (result.outcome, result.reason) == (
            Outcome.REJECTED,
            "the station did not accept the command in time",
        )
        server.inward = lambda data: data
        await asyncio.sleep(5)
        assert not server.commands

    drive(script)


@both_procedures
def test_a_reload_leaves_no_event_unacknowledged(is_balanced):
    async def script(rig, server):
        rig.shown.commits = False
        server.add_events()
        await asyncio.sleep(0.5)
        asyncio.get_running_loop().call_later(0.2, rig.shown.commit)
        await rig.driver.drain()
        assert (events(rig), server.unacknowledged()) == ([1], [])

    drive(script, is_balanced=is_balanced)


def test_an_asdu_may_be_longer_than_in_iec_104():
    async def script(rig, server):
        count = 35
        asdu = Asdu(
            TypeId.M_ME_NC_1, Cause.SPONTANEOUS, 3, tuple(range(1, count + 1)), ((9,) * count, (0,) * count)
        )
        sequence = Asdu(
            TypeId.M_ME_NC_1, Cause.SPONTANEOUS, 3, range(1, 50), ((8,) * 49, (0,) * 49), sequence=True
        )
        assert len(CODEC.encode(sequence)) > 249
        server.queue(asdu)
        server.queue(sequence)
        await asyncio.sleep(1)
        assert events(rig) == [9, 8]

    drive(script)


def test_e5_within_a_damaged_frame_is_no_response():
    octets = ft12.encode(ft12.Frame(ft12.Response.USER_DATA, 3, b"\x01\xe5\x02"), 1)
    framer = ft12.Framer(1)
    assert [frame for octet in b"\x00" + octets[1:] for frame in framer.feed(bytes([octet]))[0]] == []


def test_the_frame_log_describes_each_frame():
    async def script(rig, server):
        rig.driver.frames.until_ns = now_ns() + 10**10
        server.add_events()
        await asyncio.sleep(0.2)
        server.inward = lambda data: data and b"\x55"
        await asyncio.sleep(1.5)
        text = str(rig.driver.frames.read(0)[0])
        for part in (
            "link address 3: class 2 request, FCB 1",
            "link address 3: user data: M_ME_NC_1 spontaneous, station 3",
            "E5: acknowledgement, or no data",
            "not a complete frame",
            "no response from link address 3 within 1 s",
        ):
            assert part in text

    drive(script)


@pytest.mark.parametrize(
    ("link", "device", "message"),
    [
        ("transport: serial, port: /dev/ttyS0, serial: 9600-8E1", "", "protocol: iec101"),
        ("protocol: iec101, transport: serial, serial: 9600-8E1", "", "no 'port'"),
        ("protocol: iec101", "", "no 'host'"),
        ("protocol: iec101, host: a, k: 3", "", "k with protocol: iec101"),
        ("host: a, poll: 1s", "", "poll with protocol: iec104"),
        ("protocol: iec101, host: a, link_address_size: 0", "", "0 on an unbalanced line"),
        ("host: a", "link_address: 1", "link_address on an IEC 104 link"),
        ("protocol: iec101, host: a", "link_address: 255", "from 0 to 254"),
        ("protocol: iec101, host: a, balanced: true", "", "a second link address, 2"),
    ],
)
def test_configuration_errors(link, device, message):
    text = (
        f"links: {{line: {{driver: iec104, {link}}}}}\n"
        "devices:\n  a: {link: line, common_address: 1, tags: {x: {at: 1, type: single}}}\n"
        f"  b: {{link: line, common_address: 2, tags: {{x: {{at: 1, type: single}}}}, {device}}}\n"
    )
    try:
        found = str(compile_parts(text).problems)
    except ConfigError as error:
        found = str(error)
    assert message in found
