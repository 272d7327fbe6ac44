"""The rig of a pair, with the procedures of docs/gateways/pair-machines.md."""

from __future__ import annotations

import asyncio
import json
import re
import shutil

from gateway.core.pair.duty import Duty
from gateway.features.backup.restore import restore
from gateway.features.backup.save import save
from gateway.features.redundancy.machines.conversion import convert_gateway
from gateway.features.redundancy.machines.joining import join_pair
from gateway.features.redundancy.machines.replacement import Replacement
from gateway.terminal.control_client import ControlRequestError
from tests.features.redundancy.command_rig import CommandRig
from tests.features.redundancy.rig import BROKER, MEMBERS, PLC
from tests.simulation.gateway.machine import Machine


def address_of(member):
    return f"127.0.0.1:{7400 + member}"


def replacement_on(machine, old, new, *, at=None):
    """Return the command on a machine. `at` is the member whose address the new one gets."""

    async def control(method, target):
        response = await machine.request(method, target)
        if response.status >= 300:
            raise ControlRequestError(response.status, response.body.decode())
        return response.body

    return Replacement(
        machine.config, machine.state, control, old=old, new=new, address=address_of(at or new)
    )


def fit_to_simulation(machine):
    """Remove TLS, which the simulated network lacks, and give the machine its own HTTP port."""
    text = (machine.config / "gateway.yaml").read_text()
    text = re.sub(r"(,|\n) *(ca|cert|key_file): member-tls/[\w.]+", "", text)
    text = re.sub(r"(?m)^http:.*\n( .*\n)*", "", text)
    machine.configure(f'{text}http: {{listen: "127.0.0.1:{8080 + machine.name}"}}\n')


def join(machine, folder):
    shutil.copytree(folder, machine.config)
    fit_to_simulation(machine)
    join_pair(machine.config, machine.state)


class MachineRig(CommandRig):
    def __init__(self, folder, site, **options):
        super().__init__(folder, site, **options)
        self.folder = folder

    def active(self):
        members = [member for member in self.machines if self.duty(member) is Duty.ACTIVE]
        assert len(members) <= 1, "two gateways are active"
        return members[0] if members else None

    async def start_single(self, name):
        """Start machine 1 as a single gateway."""
        config = {"version": 1, "gateway": {"name": name}, **self._site}
        self[1].configure("".join(f"{key}: {json.dumps(value)}\n" for key, value in config.items()))
        await self[1].start()

    def convert(self):
        """Prepare all three machines, without starting or stopping any."""
        first, pair, addresses = self[1], self.folder / "pair", list(map(address_of, MEMBERS))
        convert_gateway(first.config, first.state, pair, addresses, days=1, wall_ns=first.clock.wall_ns())
        fit_to_simulation(first)
        for member in (2, 3):
            join(self[member], next(pair.glob(f"*-{member}")))

    async def replace(self, old, *, on, remaining):
        """Replace a stopped member, and return the new machine, which is not started."""
        new, pair = max(self.machines) + 1, self.folder / "pair"
        await replacement_on(self[on], old, new).begin(pair, days=1, wall_ns=self[on].clock.wall_ns())
        assert len(report := await replacement_on(self[remaining], old, new).follow()) == 1, report
        machine = self.machines[new] = Machine(new, self.folder / str(new), network=self.network, name=new)
        machine.clock.step(self[on].clock.wall_ns() - machine.clock.wall_ns())
        join(machine, next(pair.glob(f"*-{new}")))
        return machine

    def back_up(self, member):
        machine, file = self[member], self.folder / f"{member}.backup"
        save(
            file,
            config=machine.config,
            state=machine.state,
            with_secrets=True,
            version="0",
            wall_ns=machine.clock.wall_ns,
        )
        return file

    def restore(self, member, file, **options):
        machine = self[member]
        return restore(
            file,
            config=machine.config,
            state=machine.state,
            force=True,
            wall_ns=machine.clock.wall_ns,
            **options,
        )


class SingleRig(MachineRig):
    """Starts with machine 1 as the single gateway `North_A`."""

    async def __aenter__(self):
        await asyncio.start_server(self._serve_plc, port=PLC)
        await asyncio.start_server(self._serve_broker, port=BROKER)
        await self.start_single("North_A")
        return self
