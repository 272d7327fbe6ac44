"""Conversations with third-party devices, and scenarios that run in private network namespaces."""

import asyncio
import socket
import subprocess
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from drivers.bacnet.network import Network
from drivers.bacnet.wire.apdu import Apdu, Pdu
from drivers.bacnet.wire.errors import ErrorResponse, NoResponse, Rejected
from drivers.bacnet.wire.frames import Address, Bvlc, encode_frame
from drivers.bacnet.wire.names import ErrorClass, ErrorCode, ObjectType, Property, Unconfirmed
from drivers.bacnet.wire.read_plan import ReadPlan
from drivers.bacnet.wire.services import IAm, PropertyError, Reference, SubscribeCov
from drivers.bacnet.wire.values import INSTANCE_MAX, BitString, ObjectId
from gateway.aio.clock import SystemClock
from tests.support.peers import require
from tests.support.timeouts import Deadline, scaled_timeout

SETPOINT = Reference(ObjectId(ObjectType.ANALOG_VALUE, 1))


@contextmanager
def device(*arguments, prefix=()):
    program = [*prefix, require("bacpypes3"), str(Path(__file__).with_name("device_peer.py"))]
    with subprocess.Popen([*program, *map(str, arguments)], stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout.readline() == b"ready\n"
            yield
        finally:
            process.kill()


def client(host, port=0, **options):
    network = Network(
        address=(host, port), clock=SystemClock(), timeout_ns=int(scaled_timeout(3) * 1e9), **options
    )
    network.frames.watch(time.monotonic_ns(), 600 * 10**9)
    return network


async def exercise(network, address, instance):
    """Use every service of a device of `device_peer.py`."""
    identifier = ObjectId(ObjectType.DEVICE, instance)
    assert await network.read_property(address, Reference(identifier, Property.OBJECT_NAME)) == "Kälte 東"
    objects = await network.read_property(address, Reference(identifier, Property.OBJECT_LIST))  # segmented
    assert {ObjectId(0, n) for n in range(400)} < set(objects)
    assert await network.read_property(address, Reference(identifier, Property.OBJECT_LIST, 0)) == len(
        objects
    )

    missing, unknown = (
        Reference(ObjectId(0, 9999)),
        PropertyError(ErrorClass.OBJECT, ErrorCode.UNKNOWN_OBJECT),
    )
    keys = (Property.PRESENT_VALUE, Property.STATUS_FLAGS)
    plan = ReadPlan([*(Reference(ObjectId(0, n), key) for n in range(100) for key in keys), missing])
    for _ in range(2):
        expected = [value for n in range(100) for value in (n / 2, BitString(0, 4))]
        assert await network.read_multiple(address, plan) == [*expected, unknown]
    with pytest.raises(ErrorResponse, match="unknown-object"):
        await network.read_property(address, missing)

    notifications = asyncio.Queue()
    network.on_notification = lambda source, notification, _: notifications.put_nowait((source, notification))

    async def notified(value):
        async with asyncio.timeout(scaled_timeout(10)):
            source, notification = await notifications.get()
        assert (source, notification.device, notification.object) == (address, instance, SETPOINT.object)
        assert notification.values[Property.PRESENT_VALUE] == value

    for process, confirmed in enumerate((False, True), 1):
        await network.write_property(address, SETPOINT, 20.0, 16)
        await network.subscribe_cov(address, SubscribeCov(process, SETPOINT.object, confirmed, 300))
        await notified(20.0)
        await network.write_property(address, SETPOINT, 25.5, 8)
        await notified(25.5)
        priorities = await network.read_property(address, Reference(SETPOINT.object, Property.PRIORITY_ARRAY))
        assert priorities == (*[None] * 7, 25.5, *[None] * 7, 20.0)
        await network.write_property(address, SETPOINT, None, 8)
        await notified(20.0)
        await network.subscribe_cov(address, SubscribeCov(process, SETPOINT.object))
    assert network.counters["malformed"] == 0


def dissect(folder, *networks):
    """Assert that Wireshark finds no error in the frames that were sent, and return its summary lines."""
    frames = [f for network in networks for f in network.frames.read(0)[0] if f.way == "sent"]
    assert not [frame for frame in frames if "malformed" in frame.text]
    dump = "".join(f"000000 {frame.hex}\n" for frame in frames)
    capture, options = str(folder / "frames.pcap"), {"capture_output": True, "text": True}
    subprocess.run(
        [require("text2pcap"), "-q", "-u", "47808,47808", "-", capture], input=dump, check=True, **options
    )
    fields = [f"-e{name}" for name in ("_ws.col.Info", "_ws.malformed", "_ws.expert.message")]
    output = subprocess.run(
        [require("tshark"), "-n", "-r", capture, "-Tfields", *fields], check=True, **options
    ).stdout
    rows = [line.split("\t") for line in output.splitlines()]
    assert len(rows) == len(frames)
    assert [row for row in rows if any(row[1:])] == []
    return "\n".join(row[0] for row in rows)


@contextmanager
def _namespace():
    """Yield the process ID that identifies a new network namespace."""
    with subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; read x"], stdin=-1, stdout=-1) as holder:
        holder.stdout.readline()
        yield holder.pid


def _inside(pid):
    return ("nsenter", f"--net=/proc/{pid}/ns/net")


def _ip(commands, prefix=()):
    subprocess.run([*prefix, "ip", "-batch", "-"], input=commands.replace("; ", "\n").encode(), check=True)


def routed_site(folder):
    """Client (network 1, and a foreign subnet) - bacpypes3 as router and BBMD - rusty-bacnet (network 2)."""
    with ExitStack() as stack:
        middle, far = stack.enter_context(_namespace()), stack.enter_context(_namespace())
        _ip(f"link add client type veth peer name vb netns {middle}; link set client up")
        _ip("addr add 10.79.0.1/24 dev client; addr add 10.77.0.1/24 dev client")
        _ip(
            f"link add vc type veth peer name vd netns {far}; link set vb up; link set vc up", _inside(middle)
        )
        _ip(
            "addr add 10.77.0.2/24 dev vb; addr add 10.78.0.1/24 dev vc; route add 10.79.0.0/24 dev vb",
            _inside(middle),
        )
        _ip("link set vd up; addr add 10.78.0.2/24 dev vd", _inside(far))
        stack.enter_context(device("rusty", 200, "10.78.0.2", 47808, "10.78.0.255", prefix=_inside(far)))
        asyncio.run(
            _routed(
                folder,
                lambda: device("bacpypes3", 100, "10.77.0.2/24", "10.78.0.1/24", prefix=_inside(middle)),
            )
        )


async def _limited_broadcast(network):
    """Some devices send I-Am to 255.255.255.255 instead of their subnet's broadcast address."""
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        sock.bind((network.address[0], 0))
        i_am = Apdu(Pdu.UNCONFIRMED, Unconfirmed.I_AM, data=IAm(300, 480, 3, 1).encode())
        sock.sendto(encode_frame(i_am.encode(), function=Bvlc.BROADCAST), ("255.255.255.255", 47808))
        assert (await network.find(300))[0] == Address(*sock.getsockname())


async def _routed(folder, router):
    behind = Address("10.77.0.2", 47808, 2, bytes([10, 78, 0, 2, 0xBA, 0xC0]))
    with router(), client("10.77.0.1", 47808) as local:  # the broadcast address comes from the interface
        assert (await local.find(200))[0] == behind
        await _limited_broadcast(local)
        await exercise(local, behind, 200)
        wildcard = Reference(ObjectId(ObjectType.DEVICE, INSTANCE_MAX), Property.OBJECT_IDENTIFIER)
        assert await local.read_property(behind, wildcard) == ObjectId(ObjectType.DEVICE, 200)
        with pytest.raises(Rejected, match="unrecognized-service"):
            await local.request(behind, 99, b"")
        with pytest.raises(NoResponse):
            await local.read_property(Address("10.77.0.2", 47808, 9, b"\1"), SETPOINT, timeout_ns=10**8)
    with router(), client("0.0.0.0", broadcast=("10.77.0.255", 47808)) as tool:  # on a free port
        assert (await tool.find(200))[0] == behind
    with client("10.79.0.1", 47808, bbmd=("10.77.0.2", 47808), ttl_s=2, retries=5) as foreign:
        for _ in range(2):  # a restarted BBMD has forgotten its foreign devices
            with router():
                assert (await foreign.find(200))[0] == behind
                deadline = Deadline(20)
                while foreign.registration_problem:  # it lasts from the outage until the next renewal
                    assert not deadline.has_expired(), foreign.registration_problem
                    await asyncio.sleep(0.05)
                assert await foreign.read_property(behind, SETPOINT) == 20.0
    summary = dissect(folder, local, foreign)
    for text in (
        "Register-Foreign-Device",
        "who-Is 200 200",
        "Segment-ACK",
        "readPropertyMultiple",
        "writeProperty",
        "subscribeCOV",
        "confirmedCOVNotification",
    ):
        assert text in summary, summary
