"""The plant with one more link, whose device is the simulator of `gateway demo plant`."""

from __future__ import annotations

import asyncio
import contextlib
import json
from functools import partial
from pathlib import Path
from typing import Any, Final
from unittest.mock import patch

from drivers.s7.client import S7Client
from gateway.config.load import load
from gateway.features.demo.ports import free_port
from gateway.features.demo.whole_plant.simulators import simulators_of
from gateway.kit.simulate.site import SimulatedSite
from gateway.pipeline.plan.kinds import kinds
from tests.matrix import peers
from tests.matrix.fault_proxy import DatagramFaultProxy, FaultProxy
from tests.matrix.plant import MatrixRig
from tests.system.waiting import LOOPBACK
from tests.torture.plant_surroundings import _in_real_time, _open_bus

STEP_NS: Final = 10**9
_DEVICES: Final[dict[str, tuple[dict[str, Any], dict[str, Any]]]] = {
    "iec104": ({"common_address": 1}, {"at": 1001, "type": "float"}),
    "dnp3": ({"remote": 10}, {"at": "ai:0"}),
    "iec61850": ({}, {"at": "LD0/GGIO1.AnIn1.mag.f", "type": "float"}),
    "opcua": ({"root": "/Machine"}, {"at": "/Level"}),
    "can": ({"source": 0}, {"at": "spn:190", "cycle": "1s"}),
    "s7": ({}, {"at": "DB10.DBD0", "type": "Real"}),
    "logix": ({}, {"at": "Level", "type": "REAL"}),
    "slmp": ({}, {"at": "D100", "type": "REAL"}),
    "sparkplug": ({"group": "north", "node": "machine"}, {"at": "Level"}),
    "mqtt": ({"topic": "machine"}, {"at": "level"}),
    "http": ({}, {"at": "level"}),
    "text": ({"request": "SI\r\n"}, {"at": "level"}),
    "snmp": ({}, {"at": "1.3.6.1.4.1.32473.1.0"}),
    "mbus": ({"number": 1}, {"at": "power", "scan": "normal"}),
    "bacnet": ({"instance": 1001}, {"at": "analog-input:1"}),
    "rtos": ({}, {"at": "point:level"}),
}
"""Driver → the keys of its device and of its tag. All times are the defaults."""


def _sections(driver: str, port: int) -> dict[str, Any]:
    address = f"{LOOPBACK}:{port}"
    link = {
        "opcua": {"url": f"opc.tcp://{address}", "security": "none"},
        "sparkplug": {"url": f"mqtt://{address}"},
        "mqtt": {"url": f"mqtt://{address}"},
        "http": {"url": f"http://{address}"},
        "slmp": {"host": address, "series": "iq-r"},
        "bacnet": {"listen": f"{LOOPBACK}:0", "broadcast": address},
        "can": {"interface": "slcan", "channel": f"socket://{address}", "bitrate": 250_000},
    }.get(driver, {"host": address})
    device, tag = _DEVICES[driver]
    return {
        "links": {driver: {"driver": driver, **link}},
        "devices": {"machine": {"link": driver, **device, "tags": {"level": tag | {"range": [100, 2000]}}}},
    }


class _Levels(peers.Subscriber):
    """The broker of uplink/scada. It also passes the good values of the link's device to `device`."""

    def __init__(self, device: peers.Peer) -> None:
        super().__init__()
        self._device: Final = device

    def on_message(self, topic: str, payload: bytes) -> None:
        super().on_message(topic, payload)
        if topic == "plant/machine/level" and (fields := json.loads(payload))["q"] == "good":
            self._device.items.add(f"{fields['t']} {fields['v']}")


class _NullWitness:
    def shows(self, *_args: object, **_options: object) -> None:
        """Do nothing: only the soak test compares the values."""


class LinkPlant(MatrixRig):
    """A plant with an extra link, named after its driver.

    Progress is measured in good values that reach a broker.
    """

    def __init__(self, folder: Path, *, driver: str) -> None:
        device, key = peers.Peer(), f"link/{driver}"
        super().__init__(folder, servers={"uplink/scada": _Levels(device)})
        self._driver: Final = driver
        self._port: Final = free_port()
        self._line: Final = (DatagramFaultProxy if driver in {"bacnet", "rtos", "snmp"} else FaultProxy)(
            self._port
        )
        self._peers[key], self._proxies[key] = device, self._line

    def _config(self) -> dict[str, Any]:
        config = super()._config()
        for name, section in _sections(self._driver, self._line.port).items():
            config[name] |= section
        fields = {"v": "value", "q": "quality", "t": "time"}
        config["publish"].append(
            {"uplink": "scada", "match": "machine/*", "topic": "plant/{device}/{tag}", "fields": fields}
        )
        return config

    async def _start_peers(self, stack: contextlib.AsyncExitStack) -> None:
        await super()._start_peers(stack)
        path = self._folder / "simulator" / "gateway.yaml"
        path.parent.mkdir()
        head = {"version": 1, "gateway": {"name": "simulator"}}
        path.write_text(json.dumps(head | _sections(self._driver, self._port)))
        site = load(path, kinds())
        simulated = SimulatedSite(
            site=site, clock=self._clock, witness=_NullWitness(), directory=path.parent,
            step_ns=STEP_NS, message_every_ns=STEP_NS, image_every_ns=STEP_NS,
        )  # fmt: skip
        simulator = asyncio.create_task(simulators_of(site)[self._driver](simulated))
        stack.push_async_callback(asyncio.wait, [simulator])
        stack.callback(simulator.cancel)
        stack.enter_context(patch("drivers.can.driver.open_bus", partial(_open_bus, self._clock)))
        for name in ("open", "_request"):
            stack.enter_context(patch.object(S7Client, name, self._in_real_time(getattr(S7Client, name))))
        await asyncio.sleep(1)  # until it listens

    def _in_real_time(self, method: Any) -> Any:
        """Wrap `method` to run in real time unless the link is blocked, because the simulated S7 controller
        uses threads.
        """
        paced = _in_real_time(method)

        def call(*args: Any, **options: Any) -> Any:
            chosen = method if self._line.fault else paced
            return chosen(*args, **options)

        return call
