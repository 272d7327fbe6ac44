"""Discovered tags are persisted once they are valid, and never faster than a gateway can reload."""

import asyncio
import random

from gateway.config.load import load
from gateway.config.resolve.discovered_tags import DISCOVERED_AT, DiscoveredPath, parse_discovered
from gateway.core.errors import ConfigError
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.plan.compiled import CONFIGURATION_CHANGED
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.discovery.discovered_devices import DiscoveryPorts
from gateway.runtime.discovery.discovered_tags import SPAN_NS, UPDATES_MAX, DiscoveredTagsWriter
from gateway.runtime.discovery.tag_proposals import TRIALS_MAX, TagProposal, decide
from tests.aio.memory import LoopClock
from tests.support.declared_limits import reaches
from tests.support.seeds import seeds
from tests.support.virtual_time import now_ns, run

SITE = """
version: 1
gateway: {name: gw}
links: {line: {driver: sparkplug, url: "mqtt://127.0.0.1:1"}}
devices: {press: {link: line, group: g, node: n, match: "*", tags: {level: {alarm: {high: 5}}, spare: null}}}
"""


class Gateway:
    """The parts of a gateway that the writer depends on."""

    def __init__(self, state):
        (state / "gateway.yaml").write_text(SITE)
        self.state, self.reloads_ns, self.tasks, self.skipped = state, [], [], {}
        self.site = self.load()
        ports = DiscoveryPorts(
            state=state,
            filesystem=RealFileSystem(),
            launch=lambda _name, work: self.tasks.append(asyncio.create_task(work)),
            lock=asyncio.Lock(),
            run_in_thread=self.run_at_once,
            site=lambda: self.site,
            describe_change=lambda: None if self.site.sources.is_unchanged() else CONFIGURATION_CHANGED,
            try_out=self.load,
            reload=self.reload,
        )
        self.writer = DiscoveredTagsWriter(ports, clock=LoopClock(), skip_tags=self.skipped.__setitem__)

    async def run_at_once(self, work):
        return work()

    def load(self, files=None):
        return load(self.state, kinds(state=self.state, tried=files))

    async def reload(self):
        self.site = self.load()
        self.reloads_ns.append(now_ns())

    async def find(self, **types):
        """Report discovered tags, and return the types of the running tags afterwards."""
        self.writer.submit("press", [(name, {"at": name, "type": kind}) for name, kind in types.items()])
        while self.tasks:
            await self.tasks.pop()
        return {name: tag.model.type for name, tag in self.site.devices["press"].tags.items()}


def test_only_new_and_valid_tags_are_applied(tmp_path):
    async def main():
        gateway = Gateway(tmp_path)
        for _ in range(2):
            assert await gateway.find(a="int", level="string", odd="complex", spare="int") == {"a": "int"}
            assert "not applied: level, odd:" in gateway.writer.failures["press"]
            assert gateway.skipped == {"press": {"level", "odd", "spare"}}
        assert len(gateway.reloads_ns) == 1
        assert await gateway.find(a="int", level="int") == {"a": "int", "level": "int"}
        assert (gateway.writer.failures, gateway.skipped) == ({}, {"press": set()})
        assert await gateway.find(a="bool", level="string") == {"a": "bool", "level": "int"}

    run(main())


def test_a_file_that_cannot_be_written_is_reported_and_retried(tmp_path):
    async def main():
        gateway = Gateway(tmp_path)
        (tmp_path / "found").touch()
        finding = asyncio.create_task(gateway.find(a="int"))
        await asyncio.sleep(100)
        assert not gateway.site.devices["press"].tags
        assert "cannot write" in gateway.writer.health().warnings[0]
        (tmp_path / "found").unlink()
        assert await finding == {"a": "int"}
        assert not gateway.writer.health().warnings

    run(main())


def test_reloads_are_rate_limited_for_a_server_that_changes_constantly(tmp_path):
    async def main():
        gateway = Gateway(tmp_path)
        for number in range(3 * UPDATES_MAX):
            assert f"t{number}" in await gateway.find(**{f"t{number}": "int"})
        first, *_, last = gateway.reloads_ns
        assert len(gateway.reloads_ns) == 3 * UPDATES_MAX
        assert last - first >= 2 * SPAN_NS

    run(main())


def tags(names):
    return [
        (name, {"at": name, DISCOVERED_AT: DiscoveredPath(f"/{name}", is_at_lasting=True)}) for name in names
    ]


def decide_without(proposals, unusable):
    trials = []

    async def try_out(changes):
        trials.append(changes)
        if any(name in unusable for _, name in changes):
            raise ConfigError("an error that wrongly blames t3")

    run(decide(proposals, try_out))
    return len(trials)


@seeds(4, of=10)
def test_the_result_is_as_if_the_device_lacked_the_unusable_tags(tmp_path, seed):
    chance, path, names = random.Random(seed), tmp_path / "press", [f"t{number}" for number in range(16)]
    unusable, expected = chance.sample(names, 3), parse_discovered(b"")
    for _ in range(4):
        found = chance.sample(names, 9)
        proposal = TagProposal("press", path, tags(found))
        decide_without({"press": proposal}, unusable)
        path.write_bytes(proposal.text())
        expected = expected.updated(tags(name for name in found if name not in unusable))
        assert path.read_bytes() == expected.text("press")
        assert proposal.rejected.keys() == {*found} & {*unusable}


@reaches("gateway.runtime.discovery.tag_proposals.TRIALS_MAX")
def test_a_device_with_only_unusable_tags_costs_limited_work_and_no_other_device(tmp_path):
    names = {"broken": [f"x{number}" for number in range(TRIALS_MAX)], "press": ["a", "b"]}
    proposals = {device: TagProposal(device, tmp_path / device, tags(names[device])) for device in names}
    assert decide_without(proposals, names["broken"]) == TRIALS_MAX
    assert proposals["broken"].rejected.keys() == {*names["broken"]}
    assert proposals["press"].accepted == {"a", "b"}
