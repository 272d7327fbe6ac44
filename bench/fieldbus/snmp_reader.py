"""One measurement of `bench.fieldbus.snmp`: prints the CPU microseconds per value.

It also runs with the modules of an earlier release, so it uses only the driver contract.
"""

from __future__ import annotations

import asyncio
import json
import sys
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import uvloop

Read = Callable[[], Awaitable[list[Any]]]
CPU_S = 0.05  # of each sample


class _Sink:
    def __init__(self) -> None:
        self.batches: asyncio.Queue[Any] = asyncio.Queue()
        self.put = self.batches.put_nowait

    def is_blocked(self) -> bool:
        return False

    def pause_ns(self) -> int:
        return 0


async def _driver(folder: Path, tasks: list[asyncio.Task[None]]) -> Read:
    from gateway.aio.clock import SystemClock
    from gateway.config.load import load
    from gateway.pipeline.plan.compiled import compile_site
    from gateway.pipeline.plan.kinds import kinds

    sink = _Sink()
    link: Any = compile_site(load(folder / "gateway.yaml", kinds(state=folder))).links["agent"]
    driver = link.make_driver(sink=sink, clock=SystemClock())
    tasks.append(asyncio.create_task(driver.run()))
    await sink.batches.get()

    async def read() -> list[Any]:
        driver.read_now()
        return list((await sink.batches.get()).values)

    return read


async def _pysnmp(folder: Path) -> Read:
    """Use pysnmp's lightest interface for the version, without MIB lookups in responses."""
    from pysnmp.hlapi.v1arch import asyncio as v1
    from pysnmp.hlapi.v3arch import asyncio as v3

    site = json.loads((folder / "gateway.yaml").read_text())
    link, tags = site["links"]["agent"], list(site["devices"]["d"]["tags"].values())
    api = v3 if "user" in link else v1
    target = await api.UdpTransportTarget.create(("127.0.0.1", int(link["host"].split(":")[1])), timeout=30)
    if "user" in link:
        password = (folder / "password").read_text()
        user = v3.UsmUserData("bench", password, password, v3.USM_AUTH_HMAC192_SHA256, v3.USM_PRIV_CFB128_AES)
        arguments = [v3.SnmpEngine(), user, target, v3.ContextData()]
        objects = [v3.ObjectType(v3.ObjectIdentity(tag["at"])) for tag in tags]
    else:
        arguments = [v1.SnmpDispatcher(), v1.CommunityData("public"), target]
        objects = [(v1.ObjectIdentifier(tag["at"]), v1.Null("")) for tag in tags]

    async def read() -> list[Any]:
        values = []
        for start in range(0, len(objects), 20):
            *_, bindings = await api.get_cmd(*arguments, *objects[start : start + 20], lookupMib=False)
            values += [
                str(value) if isinstance(value, v1.OctetString) else int(value) for _, value in bindings
            ]
        return values

    return read


async def main(stack: str, folder: Path) -> None:
    """Take one sample for each line of the standard input, and check every value."""
    tasks: list[asyncio.Task[None]] = []
    read = await (_pysnmp(folder) if stack == "pysnmp" else _driver(folder, tasks))
    expected = json.loads((folder / "expected").read_text())
    await read()
    await asyncio.sleep(1.1)  # the window of a rate
    for _ in sys.stdin:
        count, started_s = 0, time.process_time()
        while (used_s := time.process_time() - started_s) < CPU_S:
            if (values := await read()) != expected:
                raise ValueError(f"found {values}, expected {expected}")
            count += len(values)
        print(used_s / count * 1e6, flush=True)


if __name__ == "__main__":
    uvloop.run(main(sys.argv[1], Path(sys.argv[2])))
