"""A control centre that commands the switches of a scripted station through the gateway."""

from __future__ import annotations

from drivers.iec104.wire.asdu import Asdu, confirmation
from drivers.iec104.wire.terms import Cause, TypeId
from tests.drivers.iec104.controlled import Master
from tests.drivers.iec104.station_site import StationSite
from tests.support.virtual_time import run

BREAKER, TAP, ISOLATOR = 2, 3, 4
MOVING, OFF, ON = 0, 1, 2
CONFIRMED, REJECTED, DONE, FAILED = "confirmed", "rejected", "done", "failed"
_REPLIES = {(7, False): CONFIRMED, (7, True): REJECTED, (10, False): DONE, (10, True): FAILED}


class Bay:
    def __init__(self, site, master):
        self.site, self.master, self.rest = site, master, master.rest

    async def command(self, state, at=BREAKER):
        self.master.request(TypeId.C_RC_NA_1 if at == TAP else TypeId.C_DC_NA_1, state, address=at)
        await self.rest(0.5)

    async def move(self, *states, at=BREAKER, cause=Cause.SPONTANEOUS):
        self.site.station.peer.send(
            *[Asdu(TypeId.M_DP_NA_1, cause, 3, (at,), ((state,),)) for state in states]
        )
        self.site.station.values[:] = [
            position(at, states[-1]) if asdu.addresses == (at,) else asdu for asdu in self.site.station.values
        ]
        await self.rest(0.5)

    async def terminate(self, *, negative=False):
        command = next(asdu for _, asdu in reversed(self.site.station.asked) if asdu.type_id in {46, 47})
        self.site.station.peer.send(
            confirmation(command, cause=Cause.ACTIVATION_TERMINATION, negative=negative)
        )
        await self.rest(0.5)

    def seen(self, at=BREAKER, master=None):
        """Return what a centre has received about an address since the last call."""
        inbox, seen = (master or self.master).inbox, []
        for asdu in inbox:
            for address, element in zip(asdu.addresses, asdu.columns[0], strict=True):
                if address == at:
                    seen.append(_REPLIES.get((asdu.cause, asdu.negative), (element, asdu.cause)))
        inbox.clear()
        return seen


def position(at, state):
    return Asdu(TypeId.M_DP_NA_1, Cause.INTERROGATED_BY_STATION, 3, (at,), ((state,),))


def play(folder, story, *edits):
    site = StationSite(folder)
    site.station.values = [position(BREAKER, ON), position(ISOLATOR, ON)]
    for edit in edits:
        site.edit(*edit)

    async def main():
        async with site.serving():
            master = Master(site)
            await master.start()
            await master.rest(4)
            master.inbox.clear()
            await story(Bay(site, master))

    run(main())
