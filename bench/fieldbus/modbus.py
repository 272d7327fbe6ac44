"""Modbus benchmarks by CPU time: client, decoding, server and RTU framing, compared with pymodbus."""

from __future__ import annotations

import random
import shutil
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from bench.fieldbus.modbus_masters import ClientTotals
from bench.harness.formula import Mode, compute_registers
from bench.harness.rig import ROOT, Proc, Programs, RigError, broker, plant, running, wait_for
from bench.harness.rows import GATEWAY, Figures, Plan
from bench.harness.sites import SiteSpec, Topics, write_site
from drivers.modbus.decode import compile_block
from drivers.modbus.field import DataType, Field
from drivers.modbus.planner import Block
from drivers.modbus.polling.scan import Assembly, BlockRead
from drivers.modbus.wire import rtu
from drivers.modbus.wire.client import Counters
from drivers.modbus.wire.pdu import Table
from gateway.core.point import Layout, Point, ValueType
from gateway.core.values.scale import Scale
from gateway.features.demo.ports import free_port
from gateway.pipeline.flow.reporting.report import Reporter, ReportPolicy

REGISTERS: Final = 120
CLIENTS: Final = 16
ROUNDS: Final = 3  # the best round is reported, because other processes share the CPU caches
CHUNK: Final = 4096  # bytes fed to the framer at once


def measure_clients(programs: Programs, folder: Path, plan: Plan) -> Figures:
    """Measure the CPU time per read of 120 registers for the gateway, a bare protocol and pymodbus."""
    reads = 20_000 if plan.window_s > 10 else 4_000
    used: dict[str, float] = {}
    figures = Figures(row="modbus client")
    for variant in ("raw", "gateway", "gateway-8", "pymodbus", "pymodbus-asyncio") * ROUNDS:
        with plant(
            programs,
            _recreate_folder(folder / variant),
            mode=Mode.ALL,
            units=8,
            registers=REGISTERS,
            ports=1,
            logs_reads=False,
        ) as load:
            command = [
                sys.executable,
                "-m",
                "bench.fieldbus.modbus_client",
                variant,
                load.ports[0],
                reads,
                REGISTERS,
            ]
            done = subprocess.run(
                list(map(str, command)), capture_output=True, text=True, check=False, cwd=ROOT, timeout=300
            )
        if done.returncode:
            raise RigError(f"client {variant}: {done.stderr[-2000:]}")
        result = msgspec.json.decode(done.stdout)
        used[variant] = min(result["us"], used.get(variant, result["us"]))
        figures.wrong += result["wrong"]
    figures.extra = {
        "client us": used["gateway"],
        "pymodbus x": used["pymodbus"] / used["gateway"],
        "pymodbus 8 x": used["pymodbus"] / used["gateway-8"],
    }
    figures.lines.append(
        f"CPU per read of {REGISTERS} registers, {reads:,} sequential reads: gateway {used['gateway']:.1f} "
        f"us, bare protocol {used['raw']:.1f} us, pymodbus {used['pymodbus']:.1f} us "
        f"({figures.extra['pymodbus x']:.1f} x), on asyncio's loop {used['pymodbus-asyncio']:.1f} us; "
        f"gateway with 8 devices on one connection {used['gateway-8']:.1f} us "
        f"({figures.extra['pymodbus 8 x']:.1f} x)"
    )
    return figures


# --- decoding ----------------------------------------------------------------------------------------------


def measure_decoding(_folder: Path, plan: Plan) -> Figures:
    """Measure decoding from response bytes to reported values: unchanged, and scaled values that change
    within the deadband.
    """
    rounds = 20_000 if plan.window_s > 10 else 4_000
    figures = Figures(row="modbus decode")
    for name, key, scale, deadband, moves in (
        ("unchanged", "unchanged us", None, 0.0, False),
        ("all changing within their deadband, scaled", "scaled us", Scale.from_factor(0.1), 50.0, True),
    ):
        results = [
            _measure_decoding_case(rounds, scale=scale, deadband=deadband, moves=moves) for _ in range(ROUNDS)
        ]
        us = figures.extra[key] = min(us for us, _ in results)
        figures.wrong += sum(mismatches for _, mismatches in results)
        figures.lines.append(f"{name}: {us:.3f} us per tag, {rounds:,} responses of {REGISTERS} tags")
    return figures


def _measure_decoding_case(
    rounds: int, *, scale: Scale | None, deadband: float, moves: bool
) -> tuple[float, int]:
    """Return the CPU time per tag in µs, and the number of wrong results."""
    span = range(REGISTERS)
    fields = [Field(type=DataType.UINT16, start=at, scale=scale) for at in span]
    kind = ValueType.INT if scale is None else ValueType.FLOAT
    points = [Point(device="d", tag=f"r{at:03d}", type=kind, deadband=deadband) for at in span]
    layout = Layout(device="d", scan="s", points=points)
    block = Block(Table.HOLDING_REGISTERS, 0, REGISTERS, tuple(span))
    decode = compile_block(fields, table=Table.HOLDING_REGISTERS, start=0, count=REGISTERS)
    read = BlockRead(block=block, pdu=b"", decode=decode, columns=tuple(span))
    assembly, reporter = Assembly(layout), Reporter(layout, policy=ReportPolicy())
    assembly.set_blocks([read], missing={})
    form = struct.Struct(f">{REGISTERS}H")
    base = [1000 + value % 60_000 for value in compute_registers(1, unit=1, count=REGISTERS, mode=Mode.ALL)]
    blocks = [[value + number * moves for value in base] for number in range(100)]
    responses = [form.pack(*registers) for registers in blocks]
    reported, mismatches = 0, 0
    started = time.thread_time()
    for number in range(rounds):
        read.decode_response(
            bytes(memoryview(responses[number % 100]))
        )  # a fresh bytes object, as from a socket
        batch = assembly.batch(received_ns=number, monotonic_ns=number)
        reported += reporter.offer(batch, number) is not None
    us = (time.thread_time() - started) / rounds / REGISTERS * 1e6
    for registers, response in zip(blocks, responses, strict=True):
        read.decode_response(response)
        expected = tuple(registers) if scale is None else tuple(register / 10 for register in registers)
        mismatches += read.values != expected or read.quality != 0
    return us, mismatches + abs(reported - 1)


# --- the server role ---------------------------------------------------------------------------------------


def measure_servers(programs: Programs, folder: Path, plan: Plan) -> Figures:
    """Measure the requests per CPU second with 16 clients, for the gateway's server with default settings and
    for pymodbus.
    """
    figures = Figures(row="modbus server")
    rates: dict[str, float] = {}
    folder = _recreate_folder(folder / "server")
    for name in ("pymodbus", "pymodbus-asyncio"):
        command: list[str | Path] = [
            sys.executable,
            "-m",
            "bench.fieldbus.modbus_masters",
            name,
            str(REGISTERS),
        ]
        with running(name, command, folder=folder) as subject:
            rates[name], _ = _measure_server(
                figures, name, subject.json_line()["port"], subject, folder, plan
            )
    for name, scan in (("gateway", "1h"), ("gateway, values changing", "100ms")):
        with (
            broker(_recreate_folder(folder / scan)) as middle,
            plant(programs, folder / scan, mode=Mode.ALL, units=1, registers=REGISTERS, ports=1,
                  logs_reads=False) as load,
        ):  # fmt: skip
            port = free_port()
            spec = SiteSpec(devices=1, registers=REGISTERS, scan=scan, topics=Topics.DEVICE, serve_port=port)
            site = folder / scan / "site"
            write_site(site, spec, modbus_ports=load.ports, mqtt_port=middle.port)
            command = [GATEWAY, "run", site, "--state", folder / scan / "state"]
            with running("subject", command, folder=folder / scan) as subject:
                wait_for(
                    "a value in the first register", partial(_has_first_register, port), subject, load.proc
                )
                rates[name], moves = _measure_server(figures, name, port, subject, folder / scan, plan)
                if (moves > CLIENTS) is not (scan != "1h"):
                    raise RigError(f"{name}: {moves} responses differed from the previous one")
    figures.extra = {
        "server x": rates["gateway"] / rates["pymodbus"],
        "server asyncio x": rates["gateway"] / rates["pymodbus-asyncio"],
        "server moving x": rates["gateway, values changing"] / rates["pymodbus"],
    }
    return figures


def _measure_server(
    figures: Figures, name: str, port: int, subject: Proc, folder: Path, plan: Plan
) -> tuple[float, int]:
    """Load a server with clients. Return its requests per CPU second, and how often the values changed."""
    command = [sys.executable, "-m", "bench.fieldbus.modbus_masters", *map(str, (port, CLIENTS, REGISTERS))]
    with running("masters", command, folder=folder) as masters:
        wait_for("answers", lambda: msgspec.convert(masters.json_line(), ClientTotals).answers > 0, masters)
        time.sleep(plan.settle_s)
        first, used = msgspec.convert(masters.json_line(), ClientTotals), subject.usage()
        time.sleep(plan.window_s / 2)
        last, used_then = msgspec.convert(masters.json_line(), ClientTotals), subject.usage()
    seconds = (last.t_ns - first.t_ns) / 1e9
    cpu_share = (used_then.cpu_s - used.cpu_s) / ((used_then.t_ns - used.t_ns) / 1e9)
    rate = (last.answers - first.answers) / seconds
    figures.wrong += last.wrong + last.lost
    figures.lines.append(
        f"{name}: {rate:,.0f} requests/s of {REGISTERS} registers by {CLIENTS} clients at "
        f"{100 * cpu_share:.0f}% of a core: {cpu_share / rate * 1e6:.1f} us each, every value checked"
    )
    return rate / cpu_share, last.moves


def _has_first_register(port: int) -> bool:
    """Return whether the first register is readable.

    Before the first scan, reading it gives an exception response.
    """
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=5) as link:
            link.sendall(struct.pack(">HHHBBHH", 1, 0, 6, 1, 3, 0, 1))
            return link.recv(100)[7:8] == b"\x03"
    except OSError:
        return False


# --- RTU ---------------------------------------------------------------------------------------------------


def measure_rtu_framing(_folder: Path, plan: Plan) -> Figures:
    """Measure the RTU framer in MB per CPU second, for valid frames, noise, and noise that
    resembles frames.
    """
    size = 1_000_000 if plan.window_s > 10 else 200_000
    generator = random.Random(1)
    reads = [
        (unit, bytes((3, 2 * count)) + generator.randbytes(2 * count))
        for unit, count in ((generator.randrange(1, 33), generator.randrange(1, 126)) for _ in range(5000))
    ]
    frames = [
        frame
        for frame, _ in zip(reads, _accumulate_up_to(size, (len(pdu) for _, pdu in reads)), strict=False)
    ]
    line = b"".join(rtu.encode(*frame) for frame in frames)
    noise = generator.randbytes(size)
    kinds: dict[str, tuple[bytes, list[rtu.Frame] | None]] = {
        "frames": (line, frames),
        "noise": (noise, None),
        "half the noise": (noise[: size // 2], None),
        "bytes that begin like frames": (
            bytes(generator.choices((1, 3, 16, 20, 23, 250), k=size)), None
        ),
        "03 fa again and again": (b"\x03\xfa" * (size // 2), None),
    }  # fmt: skip
    figures = Figures(row="rtu framer")
    for name, (data, expected) in kinds.items():
        rates = [
            max(_measure_framer(figures, data, expected, direction) for _ in range(ROUNDS))
            for direction in rtu.FrameKinds
        ]
        figures.extra[f"rtu {name}"] = min(rates)
        figures.lines.append(
            f"{name}: {rates[0]:.1f} MB/s in the client role, {rates[1]:.1f} in the server role"
        )
    figures.extra["rtu worst"] = min(
        rate for name, rate in figures.extra.items() if name not in {"rtu frames", "rtu half the noise"}
    )
    figures.extra["rtu linear"] = figures.extra["rtu half the noise"] / figures.extra["rtu noise"]
    return figures


def _measure_framer(
    figures: Figures, data: bytes, expected: list[rtu.Frame] | None, direction: rtu.FrameKinds
) -> float:
    """Feed `data` to a framer, verify the result, and return MB per CPU second."""
    counters, frames = Counters(), list[rtu.Frame]()
    framer = rtu.Framer(direction, counters)
    started = time.thread_time()
    for at in range(0, len(data), CHUNK):
        framer.feed(data[at : at + CHUNK], frames)
    framer.on_idle_timeout(frames)
    rate = len(data) / (time.thread_time() - started) / 1e6
    in_frames = sum(len(pdu) + rtu.OVERHEAD for _, pdu in frames)
    figures.wrong += in_frames + counters.noise_bytes != len(data)
    figures.wrong += expected is not None and frames != expected
    return rate


def _accumulate_up_to(limit: int, sizes: Iterable[int]) -> Iterable[int]:
    total = 0
    for size in sizes:
        total += size
        if total > limit:
            return
        yield total


def _recreate_folder(folder: Path) -> Path:
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    return folder
