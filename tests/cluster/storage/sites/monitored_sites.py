"""Sites in virtual time with the parts that verify copies and watch their lag."""

from __future__ import annotations

import asyncio
import hashlib
from collections import defaultdict
from types import SimpleNamespace

import msgspec

from gateway.cluster.settings.sites import SitesSection
from gateway.cluster.storage.api.verification import Verdict, Verification, VerifyOptions
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.entries import DETAILS, Details, Manifest, object_line
from gateway.cluster.storage.sites.monitoring import monitoring_parts
from gateway.cluster.storage.sites.parts import AgentPorts, build_parts
from gateway.cluster.storage.sites.verification.content import ContentCheck
from gateway.cluster.wire.commands import Put, Transaction
from tests.cluster.storage.sites.plant import LinkedSites
from tests.support.virtual_time import run

TWO = ["north", "south"]


class Disk:
    """The chunks and files of one site."""

    def __init__(self):
        self.chunks, self.files = {}, {}

    async def claim(self, digests):
        return set(digests) - self.chunks.keys()

    async def read(self, digest):
        return self.chunks.get(digest)

    async def keep(self, digest, data):
        self.chunks[digest] = data

    async def read_file(self, reference, offset, count):
        if reference.digest not in self.files:
            raise NoAnswer("no member has it", may_have_happened=False)
        return self.files[reference.digest][offset : offset + count]


class MonitoredPlant(LinkedSites):
    """Simulated sites with monitoring.

    `traffic` records the sender, request type and encoded message of all requests and responses between
    sites.
    """

    def __init__(self, rules, names=TWO, line=None, lines=None):
        """Create the sites. `rules` is one list for all sites, or a dict of lists by site."""
        self.disks = defaultdict(Disk)
        self.traffic = []
        self.intercept = lambda _site, _request: None  # returns a response to replace the real one, or raises

        def make(site):
            others = {
                name: {
                    "lines": {
                        link: {"addresses": ["127.0.0.1:1"], **settings}
                        for link, settings in (lines or {"line": line or {}}).items()
                    }
                }
                for name in site.others
            }
            site_rules = rules[site.local_site] if isinstance(rules, dict) else rules
            section = SitesSection.model_validate(
                {"ca": "a", "cert": "b", "key_file": "c", "others": others, "rules": site_rules}
            )
            disk = self.disks[site.local_site]
            parts = build_parts(
                AgentPorts(section, site, site.store, site.clock, SimpleNamespace(replicas=disk, needs=None))
            )
            return (*parts, *monitoring_parts(parts, section, site, site.copy, ContentCheck(disk, disk)))

        super().__init__(1, make, names=names)
        for site in self.sites.values():
            site.handle_request = self._recording(site.local_site, site.handle_request)

    def _recording(self, name, handle):
        async def record(sender, request):
            response = self.intercept(name, request) or await handle(sender, request)
            self.traffic.append((sender, type(request).__name__, msgspec.msgpack.encode(request)))
            self.traffic.append((name, type(request).__name__, msgspec.msgpack.encode(response)))
            return response

        return record

    def play(self, story):
        async def main():
            async with self:
                await asyncio.sleep(2)
                await story()
                assert not [error for site in self.sites.values() for error in site.failures]

        run(main())

    async def write(self, site, key, value=b"1", **details):
        operations = [Put(key, value)]
        if details:
            operations.append(Put(DETAILS + key, msgspec.msgpack.encode(Details(**details))))
        await self[site].engine.change(Transaction((), tuple(operations)))

    async def upload(self, site, key, *chunks):
        digests = [hashlib.sha256(chunk).digest() for chunk in chunks]
        self.disks[site].chunks |= dict(zip(digests, chunks, strict=True))
        content = b"".join(chunks)
        manifest = Manifest(len(content), hashlib.sha256(content).digest(), b"".join(digests))
        await self.write(site, key, object_line(manifest, ""), manifest=manifest)

    async def request(self, site, path, method="GET", body=b""):
        return await next(
            part.operator_handlers[path] for part in self[site].parts if path in part.operator_handlers
        )(method, body, "me")

    async def verify(self, site="north", **options):
        response = await self.request(site, "verify", "POST", msgspec.json.encode(VerifyOptions(**options)))
        while (result := msgspec.json.decode(response.body, type=Verification)).verdict is Verdict.RUNNING:
            response = await self.request(site, "verify", "GET", msgspec.json.encode(result.id))
        return result

    def warnings(self, site):
        return [text for part in self[site].parts for text in part.warnings()]
