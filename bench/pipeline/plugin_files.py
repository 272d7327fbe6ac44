"""Measures the CPU time that the functions of plug-in files add, in the gateway and in their own process.

A step is compared with a `set` step that makes the same change, and a decoder with JSON that has the same
fields. Every result is checked.
"""

from __future__ import annotations

import asyncio
import json
import os
import resource
import struct
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import median

from gateway.features.demo.ports import free_port
from gateway.kit.mqtt.subscriber import Delivery
from gateway.kit.simulate.mqtt_broker import local_broker
from tests.drivers.mqtt.mqtt_driver_rig import Rig
from tests.features.documents.folder_rig import ADT, FolderRig, run

DOCUMENTS = 1_000
ROUNDS = 3
MESSAGES = 50_000
SOURCE = """
import struct
from gateway.kit.functions import decoder, step

@step
def fix(message):
    message["MSH-5"] = "NEW"

@decoder
def decode(payload):
    return dict(zip("abc", struct.unpack(">iii", payload)))
"""


def cpu_s(work: Callable[[Path], None]) -> float:
    """Return the CPU time of `work`, with that of the children that it has ended."""

    def total() -> float:
        return time.process_time() + sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])

    with tempfile.TemporaryDirectory() as folder:
        before = total()
        work(Path(folder))
        time.sleep(0.2)  # a thread reaps the child
        return total() - before


def route_documents(folder: Path, step: dict[str, object], count: int) -> None:
    """Send HL7 messages from a source to a folder, through one step."""
    results = b"".join(b"OBX|%d|NM|8867-4^Heart rate^LN||60|/min|||||F\r" % number for number in range(20))
    messages = [ADT.replace(b"|1|P|", b"|%d|P|" % number) + results for number in range(count)]

    async def scenario(site: FolderRig) -> None:
        await site.do("hold")
        await asyncio.gather(*map(site.accept, messages))
        await site.do("release")
        while site.documents.status().destinations[0].waiting:  # noqa: ASYNC110 - it has no event
            await asyncio.sleep(0.1)
        assert await site.sent() == sorted(message.replace(b"OLD", b"NEW") for message in messages)

    run(folder, [{"to": "lab", "edit": [step]}], scenario)


def document_ms(step: dict[str, object]) -> float:
    """Return the CPU time for a document, without that of the start."""
    one, many = (cpu_s(partial(route_documents, step=step, count=count)) for count in (1, DOCUMENTS))
    return (many - one) / DOCUMENTS * 1e3


def read_messages(folder: Path, keys: dict[str, str], encode: Callable[[int], bytes]) -> None:
    """Pass messages to the MQTT driver, ten in each read."""
    port = free_port()
    device = {"topic": "t", "tags": {name: {"at": name, "type": "int"} for name in "abc"}, **keys}

    async def main() -> None:
        async with local_broker("127.0.0.1", port), Rig(folder, {"d": device}, port).running() as rig:
            for start in range(0, MESSAGES, 10):
                times = {"received_ns": time.time_ns(), "monotonic_ns": time.monotonic_ns()}
                group = [Delivery("t", encode(number), **times) for number in range(start, start + 10)]
                stored = asyncio.Event()
                rig.driver._receive(group)[-1].on_commit(stored.set)  # noqa: SLF001 - without a broker's cost
                await stored.wait()
            assert [value for value, _ in rig.history("d/a")] == list(range(MESSAGES))

    asyncio.run(main())


def main() -> None:
    """Print both figures."""
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "own.py").write_text(SOURCE)
        os.environ["GATEWAY_PLUGINS"] = directory
        steps: list[dict[str, object]] = [{"set": {"MSH-5": "NEW"}}, {"python": "own.fix"}]
        rounds = [[document_ms(step) for step in steps] for _ in range(ROUNDS)]
        step_ms = [median(times) for times in zip(*rounds, strict=True)]
        plain = cpu_s(
            lambda folder: read_messages(folder, {}, lambda n: json.dumps({"a": n, "b": 2, "c": 3}).encode())
        )
        keys = {"decoder": "own.decode"}
        decoded = cpu_s(lambda folder: read_messages(folder, keys, lambda n: struct.pack(">iii", n, 2, 3)))
    print(
        f"a step adds {step_ms[1] - step_ms[0]:.2f} ms of CPU time to {step_ms[0]:.2f} ms (goal: under 1 ms)"
    )
    print(f"a decoder: {MESSAGES / decoded:,.0f} messages for each CPU second (goal: 2,000)")
    print(f"the same fields as JSON: {MESSAGES / plain:,.0f}")


if __name__ == "__main__":
    main()
