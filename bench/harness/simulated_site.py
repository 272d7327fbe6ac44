"""Simulates the devices of FOLDER/site as a process: `python -m bench.harness.simulated_site FOLDER`.

They behave as in `gateway demo plant`. The numbers of documents sent and received are printed five times a
second. An optional second argument is the interval between changes of the values, in milliseconds.
"""

from __future__ import annotations

import asyncio
import json
import sys
from pathlib import Path

from msgspec.structs import replace

from gateway.aio.clock import SystemClock
from gateway.config.document_models import DocumentsSpec
from gateway.config.load import load
from gateway.config.site import Site
from gateway.core.clock import TrustedClock
from gateway.core.point import Value
from gateway.features.demo.whole_plant.run import IMAGE_EVERY_NS, MESSAGE_EVERY_NS, STEP_NS
from gateway.features.demo.whole_plant.simulators import simulators_of
from gateway.kit.simulate.site import SimulatedSite
from gateway.pipeline.plan.kinds import kinds

WITHOUT_PEER = frozenset({"uplink", "folder", "dicomweb", "memory"})


class DocumentCount:
    """A `Witness` that only counts documents."""

    def __init__(self) -> None:
        self.counts = {"sent": 0, "arrived": 0}

    def shows(self, _name: str, _value: Value, **_details: float | None) -> None:
        """Ignore the value: the gateway's status shows whether values are good."""

    def sent(self, *_details: str) -> None:
        """Count a sent document."""
        self.counts["sent"] += 1

    def arrived(self, *_details: str | None) -> None:
        """Count a delivered document."""
        self.counts["arrived"] += 1


def simulated_part(site: Site) -> Site:
    """Return the site without the links, document sources and destinations that have no simulated peer."""
    links = {name: link for name, link in site.links.items() if link.driver not in WITHOUT_PEER}
    site = replace(site, links=links)
    if (documents := site.section(DocumentsSpec)) is None:
        return site
    sources = {name: end for name, end in documents.sources.items() if end.driver not in WITHOUT_PEER}
    destinations = {
        name: end for name, end in documents.destinations.items() if end.driver not in WITHOUT_PEER
    }
    return site.with_spec("documents", replace(documents, sources=sources, destinations=destinations))


async def run_simulators(folder: Path, step_ns: int) -> None:
    """Run the simulators until the process is terminated."""
    site, count = simulated_part(load(folder / "site", kinds())), DocumentCount()
    simulated = SimulatedSite(
        site=site,
        clock=TrustedClock(SystemClock()),
        witness=count,
        directory=folder,
        step_ns=step_ns,
        message_every_ns=MESSAGE_EVERY_NS,
        image_every_ns=IMAGE_EVERY_NS,
    )
    async with asyncio.TaskGroup() as group:
        for simulator in simulators_of(site).values():
            group.create_task(simulator(simulated))
        while True:
            await asyncio.sleep(0.2)
            print(json.dumps(count.counts), flush=True)


if __name__ == "__main__":
    asyncio.run(run_simulators(Path(sys.argv[1]), int(sys.argv[2]) * 10**6 if sys.argv[2:] else STEP_NS))
