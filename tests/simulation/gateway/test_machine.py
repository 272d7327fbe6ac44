"""The simulated machine is repeatable, and fails in the ways that a real one does."""

import asyncio
import hashlib
import os
import sqlite3
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from gateway.disk.atomic_file import replace_file
from gateway.disk.database import transaction
from tests.simulation.gateway.disk import Disk, Mount
from tests.simulation.gateway.machine import BOOT_NS, Machine
from tests.simulation.gateway.network import HOST, Network
from tests.support.virtual_time import now_ns, run

pytestmark = pytest.mark.slow

# Each driver reads the PLC's value from the gateway's own server.
SITE = """\
version: 1
gateway: {name: gw}
journal: {history: {keep: 1d}}
links:
  plc: {driver: modbus, host: "127.0.0.1:5020"}
  modbus-out: {driver: modbus, role: server, listen: "127.0.0.1:502"}
  iec-out: {driver: iec104, role: server, listen: 127.0.0.1}
  dnp-out: {driver: dnp3, role: outstation, listen: 127.0.0.1, local: 10}
  opc-out: {driver: opcua, role: server, listen: 127.0.0.1, security: [none], anonymous: viewer}
  modbus: {driver: modbus, host: localhost}
  iec: {driver: iec104, host: 127.0.0.1}
  dnp: {driver: dnp3, host: 127.0.0.1}
  opc: {driver: opcua, url: "opc.tcp://127.0.0.1:4840", security: none}
devices:
  source: {link: plc, unit: 1, tags: {level: {at: "hr:0", type: uint16, scan: normal}}}
  modbus: {link: modbus, unit: 1, tags: {level: {at: "hr:0", type: uint16, scan: normal}}}
  iec: {link: iec, common_address: 1, tags: {level: {at: 1, type: float}}}
  dnp: {link: dnp, remote: 10, tags: {level: {at: "ai:0"}}}
  opc: {link: opc, tags: {level: {at: "ns=1;s=source/level"}}}
expose:
  - {link: modbus-out, unit: 1, points: {source/level: {at: "hr:0", type: uint16}}}
  - {link: iec-out, common_address: 1, points: {source/level: {at: 1, type: float}}}
  - {link: dnp-out, points: {source/level: {at: "ai:0"}}}
  - {link: opc-out, points: {source/level: {}}}
"""
SMALL_SITE = """\
version: 1
gateway: {name: gw}
links: {plc: {driver: modbus, host: 127.0.0.1}}
devices: {d: {link: plc, unit: 1, tags: {level: {at: "hr:0", type: uint16, scan: normal}}}}
"""


class Plc(asyncio.Protocol):
    """Responds to each Modbus request with one register that holds 7."""

    def connection_made(self, transport) -> None:
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        self.transport.write(data[:4] + bytes([0, 5, 1, 3, 2, 0, 7]))


async def live(seed: int, folder: Path) -> list[str]:
    """Return what can be observed of a life with a reset, a reload, a power cut and a stop."""
    machine, seen, threads = Machine(seed, folder), [], set(threading.enumerate())
    await asyncio.get_running_loop().create_server(Plc, HOST, 5020)
    machine.configure(SITE)
    for end in (machine.power_cut, machine.stop):
        await machine.start()
        await asyncio.sleep(5)
        for port in (502, 2404, 4840, 20000):
            machine.network.reset(port)
        machine.configure(SITE.replace("scan: normal", f"scan: normal, unit: u{len(seen)}"))
        assert not await machine.reload()
        await asyncio.sleep(15)
        points = (await machine.request("GET", "/v1/points")).json()["points"]
        assert [(point["value"], point["quality"]) for point in points] == [(7, "good")] * 5
        assert set(threading.enumerate()) <= threads
        seen.append(str(points))
        await end()
        machine.boot()
    assert machine.exit_code == 0
    seen += [f"{record.true_ns} {record.msg}" for record in machine.logs]
    for path in sorted([*machine.state.rglob("*.log"), *machine.state.rglob("*.der")]):
        seen.append(f"{path.name} {hashlib.sha256(path.read_bytes()).hexdigest()}")
    return seen


def test_a_seed_gives_the_same_life_in_another_process(tmp_path: Path) -> None:
    pytest.importorskip("asyncua")
    here = run(live(1, tmp_path / "a"))
    program = "from tests.simulation.gateway.test_machine import *\n"
    program += "print(*run(live(1, Path(sys.argv[1]))), sep='\\n')"
    there = subprocess.check_output(
        [sys.executable, "-c", program, tmp_path / "b"],
        cwd=Path(__file__).parents[3],
        env=os.environ | {"PYTHONHASHSEED": "random"},
        text=True,
    )
    assert there.splitlines() == here
    assert run(live(2, tmp_path / "c")) != here


def test_after_a_power_cut_the_process_is_silent_and_the_clocks_start_again(tmp_path: Path) -> None:
    async def main() -> None:
        machine, accepted = Machine(1, tmp_path), asyncio.Queue()
        await asyncio.start_server(lambda *ends: accepted.put_nowait(ends), HOST, 502)
        machine.configure(SMALL_SITE)
        await machine.start()
        reader, writer = await accepted.get()
        assert await reader.read(100)
        before = now_ns(), len(machine.logs)
        await machine.power_cut()
        assert (now_ns(), len(machine.logs)) == before
        reading = asyncio.create_task(reader.read(100))
        await asyncio.sleep(600)
        assert not reading.done()
        assert accepted.empty()
        writer.write(b"?")
        with pytest.raises(ConnectionResetError):
            await reading
        boot_id = machine.boot_id
        machine.boot(has_clock=False)
        assert machine.boot_id != boot_id
        assert machine.clock.wall_ns() == machine.clock.monotonic_ns() == BOOT_NS

    run(main())


def test_a_power_cut_keeps_exactly_what_was_synced_for_certain(tmp_path: Path) -> None:
    tails, versions = set(), {}
    for seed in range(140):
        disk, folder = Disk(seed), tmp_path / str(seed)
        mount = Mount(disk)
        mount.make_directory(folder)
        file = mount.create(folder / "log")
        file.append_durably(b"synced")
        replace_file(mount, folder / "state", b"old")
        file.append(b"unsynced")
        mount.changes_left, is_complete = seed % 7, True
        try:
            replace_file(mount, folder / "state", b"new")
        except OSError:
            is_complete = False
        mount.close()
        disk.lose_power()
        log = (folder / "log").read_bytes()
        assert log.startswith(b"synced")
        tails.add(log[6:])
        versions.setdefault(is_complete, set()).add((folder / "state").read_bytes())
    assert tails > {b"", b"unsynced", bytes(8)}
    assert versions == {True: {b"new"}, False: {b"old", b"new"}}


def test_a_full_disk_rejects_files_and_databases(tmp_path: Path) -> None:
    mount = Mount(Disk(0))
    database = mount.open_database(tmp_path / "db", "CREATE TABLE t (a)")
    mount.disk.fill(3)
    with pytest.raises(OSError, match="No space"):
        mount.create(tmp_path / "file").append(b"12345")
    with pytest.raises(sqlite3.OperationalError, match="full"), transaction(database):
        database.execute("INSERT INTO t VALUES (1)")
    assert (tmp_path / "file").read_bytes() == b"123"
    assert not database.execute("SELECT * FROM t").fetchall()
    mount.close()


def test_a_silent_port_holds_data_back_and_a_refusing_one_resets() -> None:
    async def main() -> None:
        network, accepted = Network(), asyncio.Queue()
        await asyncio.start_server(lambda *ends: accepted.put_nowait(ends), HOST, 7)
        _, writer = await asyncio.open_connection(HOST, 7)
        reader, _far_writer = await accepted.get()
        network.set(7, "silent")
        chunks = [bytes([number]) * 2000 for number in range(200)]
        for chunk in chunks:
            writer.write(chunk)
        tasks = [asyncio.create_task(work) for work in (writer.drain(), reader.readexactly(400_000))]
        assert not (await asyncio.wait(tasks, timeout=60))[0]
        network.set(7, "up")
        assert await asyncio.gather(*tasks) == [None, b"".join(chunks)]
        network.set(7, "refuse")
        with pytest.raises(ConnectionResetError):
            await reader.read()
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection(HOST, 7)

    run(main())
