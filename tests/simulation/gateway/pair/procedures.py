"""The steps that restore and replace a member, as in docs/gateways/pair-machines.md.

A new machine has the address of the old one, and its number in steps and in the trace.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

from gateway.core.errors import GatewayError
from tests.features.redundancy.machine_rig import join, replacement_on
from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.pair.plant import SimulatedPair
from tests.simulation.gateway.pair.steps import Upsets, find_member

_ATTEMPTS = 30
_RETRY_S = 2


class Procedures(Upsets):
    """All steps of `pair`. A story replaces at most one member."""

    def __init__(self, plant: SimulatedPair) -> None:
        super().__init__(plant)
        self._backups: dict[int, Path] = {}
        self._has_replaced = False

    async def do_backup(self, name: str) -> None:
        member = find_member(self._plant, name)
        if member not in self._backups and not self._absent:
            self._backups[member] = self._plant.back_up(member)

    async def do_restore(self, name: str, seconds: str) -> None:
        member = find_member(self._plant, name)
        if member in self._absent or member not in self._backups:
            return
        machine, backup = self._plant[member], self._backups[member]
        self._absent.add(member)
        with self._noted("stop", member), self._noted("restore", member):
            await machine.stop()
            await asyncio.sleep(float(seconds))
            machine.disk.free()
            machine.disk.sync()
            self._plant.restore(member, backup)
            await machine.start()
        self._absent.remove(member)

    async def do_replace(self, name: str, seconds: str) -> None:
        """Lose a machine with its disk, and replace it once the other two are running."""
        plant, old = self._plant, find_member(self._plant, name)
        if old in self._absent or self._has_replaced:
            return
        self._has_replaced = True
        self._absent.add(old)
        with self._noted("power_cut", old), self._noted("loss", old):
            await plant[old].power_cut()
            await asyncio.sleep(float(seconds))
            await plant.until(lambda: self._absent == {old} and not self._is_editing, 120)
            self._absent.update(plant.machines)  # no other step stops or edits them during the commands
            self._backups.clear()  # they name the old member
            folder = await self._invite(old)
            self._absent = {old}
            machine = Machine(
                plant.seed,
                plant.folder / "4",
                true_start_ns=plant[old].clock.true_ns(),
                network=plant.network,
                name=old,
            )
            join(machine, folder)
            plant.install(machine, number=4)
            await machine.start()
        self._absent.remove(old)

    async def _invite(self, old: int) -> Path:
        """Run the command on both remaining members, and return the new member's configuration."""
        gateway, other = (machine for member, machine in self._plant.machines.items() if member != old)
        pair, wall_ns = self._plant.folder / "pair", gateway.clock.wall_ns()

        async def begin() -> None:
            try:
                await replacement_on(gateway, old, 4, at=old).begin(pair, days=1, wall_ns=wall_ns)
            except GatewayError as error:
                if "`gateway redundancy force`" in str(error):
                    with self._noted("force", gateway.name):
                        await gateway.request("POST", "/v1/redundancy/force?partner_is_off=true")
                raise

        await _retry(begin)
        await _retry(lambda: replacement_on(other, old, 4, at=old).follow())
        return pair / "north-4"


async def _retry(command: Callable[[], Awaitable[object]]) -> object:
    """Repeat a command that a fault makes fail, as an operator would."""
    for _ in range(_ATTEMPTS):
        try:
            return await command()
        except GatewayError:
            await asyncio.sleep(_RETRY_S)
    return await command()
