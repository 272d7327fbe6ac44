"""The production agent parts for simulated sites."""

from __future__ import annotations

from collections.abc import Sequence

from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.sites.agreement.agreement import Agreement
from gateway.cluster.storage.sites.changes.changes import Changes
from gateway.cluster.storage.sites.ports import Part
from tests.cluster.storage.sites.plant import PlantSite


def make_agent_parts(rules: Sequence[SiteRule], site: PlantSite) -> Sequence[Part]:
    """Return a site's agent parts. `Agreement` comes first, because tests access it by index."""
    run = f"{site.plant.chance.getrandbits(32):x}"
    assert site.store is not None
    changes = Changes(site.store, site, rules, clock=site.clock, run=run)
    agreement = Agreement(
        site.store,
        site,
        rules,
        clock=site.clock,
        stream=changes.stream,
        run=run,
    )
    return agreement, changes
