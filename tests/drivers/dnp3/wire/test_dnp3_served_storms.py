"""Masters on bad links (cut, silent, slow, replaced) each receive every event, in order.

Only events that were unconfirmed when a connection ended are repeated. A seed reproduces a failure.
"""

from __future__ import annotations

import random
from collections import Counter
from pathlib import Path

import pytest

from drivers.dnp3.wire import requests
from tests.drivers.dnp3.outstation_site import ControlCentre, OutstationSite
from tests.support.seeds import seeds
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

SEEDS = 8
TURNS = 30
IN_ONE_MAX = 300  # events per response; all are repeated if its confirmation is lost
MASTERS = "masters: {main: 1, backup: 2}, confirm: 1s, pause: 2s"


async def inject_fault(site: OutstationSite, centre: ControlCentre, dice: random.Random) -> int:
    """Apply one random action to a connection; return how many responses it may have lost."""
    chance = dice.random()
    if centre.is_cut:
        centre.cut()
        await centre.rest(dice.choice((0, 0.1, 30)))
        assert centre.connect()
        centre.session.submit(requests.enable_unsolicited(), token=None)
        centre.flush()
        return 1
    if chance < 0.2:
        centre.cut()
        return 1
    if chance < 0.3:  # half-open: the outstation does not notice
        centre.wire = None
        centre._handle_events(centre.channel.lost(0))
        return 1
    if chance < 0.4:
        centre.is_held = not centre.is_held
        return 1
    if chance < 0.6:
        delay_s = dice.choice((0.001, 0.05, 0.7, 1.5))  # the last delay exceeds the confirm timeout
        centre.delay_s = lambda: delay_s
        return 1
    request = dice.choice(
        (
            requests.integrity(),
            requests.events(3),
            requests.disable_unsolicited(),
            requests.enable_unsolicited(),
        )
    )
    centre.session.submit(request, token=None)
    centre.flush()
    return 0


@seeds(1, of=SEEDS)
def test_each_master_receives_every_event_in_order(tmp_path: Path, seed: int) -> None:
    dice = random.Random(seed)
    site = OutstationSite(tmp_path, outstation=f", {MASTERS}", scan="500ms")

    async def main() -> None:
        async with site.serving():
            centres = [
                ControlCentre(site, local=1, response_s=3),
                ControlCentre(site, "10.0.0.6", local=2, response_s=3),
            ]
            doubts = Counter[int]()
            for centre in centres:
                await centre.start()
            for _ in range(TURNS):
                centre = dice.choice(centres)
                doubts[centre.local] += await inject_fault(site, centre, dice)
                await centre.rest(dice.expovariate(1))
            for centre in centres:
                centre.cut()
                centre.delay_s = lambda: 0.001
                await centre.start()
            for centre in centres:
                while centre.events_of(22, 0)[-1] <= site.plant.counts[1] - 3:
                    await centre.rest(0.5)
                received = centre.events_of(22, 0)
                firsts = list(dict.fromkeys(received))
                assert firsts == list(range(firsts[0], firsts[0] + len(firsts))), "each, in order"
                assert len(received) - len(firsts) <= IN_ONE_MAX * doubts[centre.local]

    run(main())
