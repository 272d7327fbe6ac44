"""The gateway as a Sparkplug edge node of a primary host that nobody here wrote: `pysparkplug`."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.line_peer import LinePeer, line_peer
from tests.peers import mosquitto, require
from tests.system.plant import Plant
from tests.system.process import Gateway
from tests.system.sparkplug_site import site
from tests.system.waiting import ROOT, until

pytestmark = [pytest.mark.interop, pytest.mark.kills]


class PrimaryHost(LinePeer):
    """`peer/host.py`, running."""

    def values(self, metric: str) -> list[Any]:
        """What births and data of devices said of a metric, in order."""
        return [metrics[metric] for _, device, metrics in self.ask("heard") if device and metric in metrics]


@contextmanager
def primary_host(port: int) -> Iterator[PrimaryHost]:
    """Of the name `scada`."""
    program = [require("pysparkplug"), str(ROOT / "tests/uplink/sparkplug/peer/host.py")]
    with line_peer(PrimaryHost, [*program, str(port), "scada"]) as host:
        yield host


@pytest.mark.long
def test_a_host_whose_will_is_older_than_its_birth_misses_nothing(
    tmp_path: Path, plant: Plant, make_gateway: Callable[..., Gateway]
) -> None:
    """The gateway may not take such a will for its death, and it is."""
    with mosquitto(tmp_path) as broker:
        config = site(plant, broker.port, primary_host="scada", host_silence="1s")
        config["devices"]["d1"]["tags"]["sp"] = {"at": "hr:100", "type": "uint16", "write": {}}
        config["commands"] = [{"uplink": "broker", "match": "d1/sp"}]
        gateway = make_gateway(config)
        gateway.start()
        with primary_host(broker.port) as host:
            until(lambda: len(host.values("count")) > 20, "data")
            host.ask("set gw d1 sp 1234")
            until(lambda: 1234 in host.values("sp"), "what was set")
            before = host.values("count")[-1]
        gateway.await_log("in case the host is gone")
        until(lambda: plant.counts[1] > before + 60, "longer than the silence of a host that is gone")
        last = plant.counts[1]
        with primary_host(broker.port) as host:
            wanted = set(range(before + 1, last))
            until(lambda: wanted <= set(host.values("count")), "all that the dead host missed")
