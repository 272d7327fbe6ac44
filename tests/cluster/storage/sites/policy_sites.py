"""Sites in memory whose agents have all that policies need."""

from __future__ import annotations

import asyncio

import msgspec

from gateway.cluster.storage.sites.agreement.agreement import Agreement
from gateway.cluster.storage.sites.changes.changes import Changes
from gateway.cluster.storage.sites.config import SitesSection
from gateway.cluster.storage.sites.policies import Policies
from gateway.cluster.storage.sites.retention import Retention
from tests.cluster.storage.sites.plant import Plant


def plant_with(rules, *, seed=1, lines=None, analyst=None) -> Plant:
    """`lines`: those to each other site, as in the configuration."""

    def make(site):
        ways = lines or {"line": {}}
        others = {
            other: {"lines": {name: {"addresses": ["127.0.0.1:1"], **way} for name, way in ways.items()}}
            for other in site.others
        }
        section = SitesSection.model_validate(
            {"ca": "ca", "cert": "cert", "key_file": "key", "others": others, "rules": rules}
        )
        policies = Policies(site.store, site, section, clock=site.clock, analyst=analyst)
        changes = Changes(site.store, site, section.rules, clock=site.clock, send_policy=policies)
        agreement = Agreement(
            site.store,
            site,
            section.rules,
            clock=site.clock,
            stream=changes.stream,
            advised=policies.advisor.send_of,
        )
        policies.backlogs = changes.backlogs
        policies.lead_by(agreement)
        retention = Retention(site.store, site, section.rules, clock=site.clock)
        return [changes, policies, retention, agreement]

    return Plant(seed, make)


async def pass_time(plant, hours):
    """By all wall clocks. What happens every second is left out."""
    for site in plant.sites.values():
        site.clock.off_ns += round(hours * 3600e9)
    await asyncio.sleep(70)


async def ask(site, path, body=b""):
    """What people get: decoded, or the fault."""
    for part in site.parts:
        if path in part.answers:
            found = await part.answers[path]("GET", body, "me")
            return msgspec.json.decode(found.body) if found.code == 200 else found.fault
    raise AssertionError(f"nobody answers {path}")
