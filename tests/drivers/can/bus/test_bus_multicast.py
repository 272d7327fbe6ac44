"""Tests for the multicast bus between processes.

They use a private network namespace, so no packet leaves the machine.
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.timeouts import scaled_timeout

NAMESPACE = "ip link set lo up multicast on && ip route add 224.0.0.0/4 dev lo && exec "
PROGRAM = """
import asyncio
import can
from drivers.can.bus.library import open_library_bus
from drivers.can.wire.frame import EXTENDED, FD
from tests.drivers.can.rig import until

GROUP, OPTIONS = "239.74.163.2", {"port": 43113, "hop_limit": 0}

async def main():
    frames = []
    async with open_library_bus("udp_multicast", GROUP, OPTIONS) as bus:
        reading = asyncio.create_task(bus.receive(frames.extend))
        with can.Bus(interface="udp_multicast", channel=GROUP, **OPTIONS) as peer:
            assert bus.send((0x1FFFFFFF | EXTENDED, b"ours", 0))
            heard = await asyncio.to_thread(peer.recv, 30)
            assert (heard.arbitration_id, bytes(heard.data)) == (0x1FFFFFFF, b"ours")
            peer._multicast.send(b"no frame at all")
            peer.send(can.Message(arbitration_id=0x12, is_extended_id=False, data=b"one"))
            peer.send(can.Message(arbitration_id=0x12, is_extended_id=True, data=b""))
            peer.send(can.Message(arbitration_id=0x12, is_extended_id=False, is_fd=True, data=bytes(64)))
            await until(lambda: len(frames) >= 3)
        reading.cancel()
    assert [frame[:2] for frame in frames] == [(0x12, b"one"), (0x12 | EXTENDED, b""), (0x12 | FD, bytes(64))]
    assert abs(frames[0][2] - frames[2][2]) < 60e9

asyncio.run(main())
print("done")
"""


@pytest.mark.integration
def test_multicast_bus_exchanges_frames_without_own_echoes() -> None:
    alone = ["unshare", "--map-root-user", "--net", "sh", "-c"]
    if subprocess.run([*alone, f"{NAMESPACE} true"], capture_output=True, check=False).returncode:
        pytest.skip("needs network namespaces, which this machine does not give")
    done = subprocess.run(
        [*alone, f'{NAMESPACE} "$0" -c "$1"', sys.executable, PROGRAM],
        capture_output=True,
        text=True,
        cwd=Path(__file__).parents[4],
        timeout=scaled_timeout(60),
        check=False,
    )
    assert (done.returncode, done.stdout) == (0, "done\n"), done.stderr
