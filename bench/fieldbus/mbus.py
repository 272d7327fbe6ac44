"""Benchmark: the CPU time of decoding M-Bus telegrams beside pyMeterBus, and of reading 250 meters.

Both decoders get the telegrams of real meters in short alternating samples, so that other load affects them
equally.
"""

from __future__ import annotations

import asyncio
import statistics
import sys
import time
from collections.abc import Callable, Sequence

import meterbus

from bench.harness.rig import ROOT, RigError
from drivers.mbus.bus import open_bus
from drivers.mbus.models import ADDRESS_MAX, MbusLink
from drivers.mbus.readout import Readout
from drivers.mbus.tools.meters import SimulatedBus, SimulatedMeter, encode_record
from drivers.mbus.wire import codes
from drivers.mbus.wire.frames import find_response
from drivers.mbus.wire.telegram import parse_telegram
from gateway.aio.clock import SystemClock

FRAMES = ROOT.parent / "shared/corpora/mbus/test-frames"
SAMPLES = 15
RATIO_MAX = 0.5
RECORDS = ["energy", "volume", "power", *[f"energy-storage-{month}" for month in range(1, 25)]]


def _ours(frame: bytes) -> object:
    readout = Readout([parse_telegram(find_response(frame) or b"")])
    return [readout.value(name) for name in readout.records]


def _ours_without_cache(frame: bytes) -> object:
    codes.meaning_of.cache_clear()
    codes.kind_and_unit.cache_clear()
    return _ours(frame)


def _theirs(frame: bytes) -> object:
    return [(record.value, record.unit) for record in meterbus.load(frame).records]


def _is_comparable(frame: bytes) -> bool:
    try:
        _theirs(frame)
    except Exception:  # noqa: BLE001 - it fails on a few telegrams, in various ways
        return False
    return True


def _cpu_s(decode: Callable[[bytes], object], frames: Sequence[bytes]) -> float:
    began = time.process_time()
    for frame in frames:
        decode(frame)
    return time.process_time() - began


async def _read_full_bus() -> None:
    meters = [SimulatedMeter(f"{70_000_000 + n}", n) for n in range(1, ADDRESS_MAX + 1)]
    for meter in meters:
        meter.records = {name: encode_record(name, meter.address) for name in RECORDS}
    async with await asyncio.start_server(SimulatedBus(meters).serve, "127.0.0.1", 0) as server:
        host = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        link = MbusLink.model_validate({"driver": "mbus", "host": host, "serial": "38400-8E1"})
        began = time.process_time()
        async with open_bus(link, SystemClock()) as bus:
            for meter in meters:
                address = meter.address if meter.address % 2 else None
                readout = await bus.read_meter(f"{70_000_000 + meter.address}", address)
                if {readout.value(name).value for name in RECORDS} != {meter.address}:
                    raise RigError(f"meter {meter.address} has wrong values")
    cpu_s = time.process_time() - began
    print(
        f"{len(meters)} meters with {len(RECORDS)} records each: all right, in {cpu_s:.2f} s of CPU time",
        end="",
    )
    print(" with the simulator")


def main() -> int:
    """Print the figures, and return 1 if decoding takes more than half of pyMeterBus's time."""
    paths = sorted(FRAMES.glob("*.hex"))
    if not paths:
        raise RigError(f"found no telegrams in {FRAMES}: see 'Optional test data' in CONTRIBUTING.md")
    frames = list(filter(_is_comparable, [bytes.fromhex(path.read_text()) for path in paths]))
    decoders = {"pyMeterBus": _theirs, "new codes": _ours_without_cache, "known codes": _ours}
    samples: dict[str, list[float]] = {name: [] for name in decoders}
    for _ in range(SAMPLES):
        for name, decode in decoders.items():
            _cpu_s(decode, frames)  # fills the caches that it keeps
            samples[name].append(_cpu_s(decode, frames))
    times = {name: statistics.median(values) / len(frames) for name, values in samples.items()}
    print(f"decoding {len(frames)} of {len(paths)} telegrams, CPU time for each:")
    for name, time_s in times.items():
        print(f"  {name:12} {time_s * 1e6:6.0f} µs  {time_s / times['pyMeterBus']:.2f}")
    asyncio.run(_read_full_bus())
    return int(times["known codes"] > RATIO_MAX * times["pyMeterBus"])


if __name__ == "__main__":
    sys.exit(main())
