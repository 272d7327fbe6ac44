"""Random commands from several senders to devices that are slow, apply writes late, limit values and restart.

A story is a series of bursts. After each, what the devices received is compared with what the senders asked
for and were told. The real runtime runs in virtual time.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import math
import random
from dataclasses import dataclass
from datetime import datetime
from unittest.mock import patch

import pytest

from gateway.aio.listener import Listener
from gateway.client.sparkplug.wire.payload import Metric, Payload, encode_payload
from tests.drivers.modbus.gateway_rig import request as modbus_request
from tests.drivers.modbus.rig import Plc
from tests.seeds import seeds
from tests.torture.command_plant import (
    LIMIT,
    SERVED_AT,
    SET_POINTS,
    SWITCHES,
    Broker,
    Machine,
    now,
    site_text,
)
from tests.torture.virtual import VirtualSite
from tests.virtual_time import run

pytestmark = pytest.mark.simulation

BURSTS = 12
SETTLE_S = 40
CONFIRMED, NOT_EXECUTED = {"sent", "verified"}, {"rejected", "expired"}
DESIRED = "desired"  # in place of an outcome, for bridges and shadows


@dataclass(eq=False)
class Wish:
    """A value that a sender requested, with the outcome that the gateway reported."""

    sender: str
    device: str
    tag: str
    value: int
    start: float
    end: float = math.inf
    outcome: str = ""


class Story:
    def __init__(self, folder, seed, lines):
        self.random, self.lines = random.Random(seed), lines
        self.machines = {name: Machine(name, self.tell) for name in "ab"}
        self.source, self.cloud, self.scada = Plc(), Broker(), Broker()
        self.site = VirtualSite(folder)
        (self.site.config / "gateway.yaml").write_text(site_text())
        peers = [*self.machines.values(), self.source, self.cloud, self.scada]
        self.site.networks = {port: peer.network for port, peer in enumerate(peers, 1)}
        self.numbers = itertools.count(10)  # a set-point's value identifies its command
        self.payloads = []

    def tell(self, text):
        self.lines.append(f"{now():9.3f} {text}")

    def wall_ms(self):
        return self.site.clock.wall_ns() // 1_000_000

    async def burst(self):
        choice = self.random.choice
        self.commands, self.by_id, self.clients, self.disturbed = [], {}, [], set()
        self.start_ms, audited = self.wall_ms(), set(self.audit())
        for name, machine in self.machines.items():
            machine.delay_s, machine.lag_s = choice([0.002, 0.05, 0.2]), choice([0, 0.03, 0.4, 1.2])
            machine.loses_response = False
            machine.writes.clear()
            self.tell(f"{name} responds in {machine.delay_s} s and applies writes after {machine.lag_s} s")
        # A few kinds of action on mostly one device collide more often than an even mixture.
        actions = self.random.sample([*SENDERS, Story.disturb], 4)
        devices = choice(["a", "b", "ab"])
        for _ in range(self.random.randint(1, 12)):
            await choice(actions)(self, choice(devices))
            await asyncio.sleep(choice([0.001, 0.001, 0.02, 0.3, 1.5]))
        await asyncio.sleep(SETTLE_S)
        assert all(client.done() for client in self.clients), "a Modbus client got no response"
        self.collect_outcomes([json.loads(line) for line in self.audit() if line not in audited])

    def audit(self):
        paths = sorted((self.site.state / "audit").glob("*.jsonl"))
        return [line for path in paths for line in path.read_text().splitlines()]

    def collect_outcomes(self, records):
        for identity, wishes in self.by_id.items():
            assert self.cloud.responses[identity], f"{identity} got no response"
            end, response = self.cloud.responses[identity][-1]
            for wish, part in zip(wishes, response.get("values") or [response] * len(wishes), strict=True):
                wish.end, wish.outcome = end, part["outcome"]
        outcomes = {
            part.get("tag", record["target"]): part["outcome"]
            for record in records
            if "scada" in record["issuer"]
            for part in record.get("values", [record])
        }
        for wish in self.wishes(sender="scada"):
            wish.outcome = outcomes.get(f"{wish.device}/{wish.tag}", "")
        for record in records:
            if record["outcome"] not in {*CONFIRMED, "accepted"}:
                self.tell(f"audit: {record['issuer']} {record['outcome']}: {record.get('reason')}")

    def wishes(self, **fields):
        return [wish for wishes in self.commands for wish in wishes if fields.items() <= vars(wish).items()]

    def ask(self, sender, device, values, outcome=""):
        self.tell(f"{sender} asks {device} for {values}")
        self.commands.append([Wish(sender, device, *item, now(), outcome=outcome) for item in values.items()])
        return self.commands[-1]

    def value(self, tag):
        if tag in SET_POINTS:  # some are too high for the device, and some for the gateway
            return next(self.numbers) + self.random.choice([0] * 8 + [LIMIT, 2 * LIMIT])
        return tag == "horn" or self.random.random() < 0.5

    def values(self, count):
        return {tag: self.value(tag) for tag in self.random.sample([*SWITCHES, *SET_POINTS, "horn"], count)}

    async def send_command(self, device, count=1):
        values, identity = self.values(count), f"id-{len(self.payloads)}"
        parts = [{"tag": tag, "v": value} for tag, value in values.items()]
        self.payloads.append(
            {"id": identity, "device": device} | ({"values": parts} if count > 1 else parts[0])
        )
        self.by_id[identity] = self.ask("cloud", device, values)
        self.cloud.publish("set", self.payloads[-1])

    async def send_recipe(self, device):
        await self.send_command(device, self.random.randint(2, 6))

    async def repeat_command(self, device):
        await self.send_command(device)
        payload = self.random.choice(self.payloads[-4:])
        self.tell(f"cloud repeats {payload}")
        self.cloud.publish("set", payload)

    async def send_dcmd(self, device):
        # A DCMD has no id, so a tag is used once in a burst, to find its outcome in the audit.
        values = self.values(self.random.randint(1, 8))
        for wish in self.wishes(sender="scada", device=device):
            values.pop(wish.tag, None)
        metrics = [
            Metric(name=tag, datatype=4, long_value=value)
            if tag in SET_POINTS
            else Metric(name=tag, datatype=11, boolean_value=value)
            for tag, value in values.items()
        ]
        if metrics:
            self.ask("scada", device, values)
            payload = Payload(timestamp=self.wall_ms(), metrics=metrics)
            self.scada.publish(f"spBv1.0/plant/DCMD/gw/{device}", encode_payload(payload))

    async def write_switches(self, device):
        tags = self.random.choice([SWITCHES, [self.random.choice(SWITCHES)]])
        values = {tag: self.value(tag) for tag in tags}
        word, at = sum(value << SWITCHES.index(tag) for tag, value in values.items()), SERVED_AT[device]
        kept = 0xFFFF ^ 1 << SWITCHES.index(tags[0])
        pdu = f"06 {at:04x} {word:04x}" if len(tags) > 1 else f"16 {at:04x} {kept:04x} {word:04x}"
        self.send_pdu(pdu, self.ask("hmi", device, values))

    async def write_set_points(self, device):
        values = {tag: self.value(tag) for tag in SET_POINTS[: self.random.randint(1, 3)]}
        data = "".join(f"{value:04x}" for value in values.values())
        pdu = f"10 {SERVED_AT[device] + 1:04x} {len(values):04x} {2 * len(values):02x} {data}"
        self.send_pdu(pdu, self.ask("hmi", device, values))

    def send_pdu(self, pdu, wishes):
        async def exchange():
            response = await modbus_request(self.site.gateway, pdu)
            self.tell(f"hmi gets {response} for {pdu}")
            for wish in wishes:  # an exception does not say which values were written
                wish.end, wish.outcome = now(), "sent" if pdu.startswith(response) else "unknown"

        self.clients.append(asyncio.create_task(exchange()))

    async def change_source(self, device):
        words, at = self.source.registers[1], 2 * "ab".index(device)
        words[at], words[at + 1] = ~words[at] & 1, next(self.numbers)
        self.ask("bridge", device, {"follower": words[at], "bridged": words[at + 1]}, DESIRED)
        await asyncio.sleep(0.6)  # a scan sees each edge

    async def change_shadow(self, device):
        values = {"shared": self.random.randrange(3)}  # often the value that the device still shows
        self.ask("shadow", device, values, DESIRED)
        self.cloud.publish(f"shadow/{device}/set", {"t": self.wall_ms(), "desired": values})
        await asyncio.sleep(0.002)

    async def disturb(self, device):
        self.disturbed.add(device)
        if self.random.random() < 0.5:
            self.machines[device].loses_response = True
        else:
            self.tell(f"{device} restarts")
            self.machines[device].restart(down_s=7)  # longer than a scan, or it looks like a local change


SENDERS = [Story.send_command, Story.send_recipe, Story.repeat_command, Story.send_dcmd, Story.write_switches,
           Story.write_set_points, Story.change_source, Story.change_shadow]  # fmt: skip


def check_confirmed_commands_arrived(story, machine):
    for wish in story.wishes(device=machine.name):
        if wish.outcome in CONFIRMED:
            states = [outputs for time, outputs in machine.states if wish.start <= time <= wish.end]
            if wish.sender == "hmi":  # a bit that already has its value need not be written
                states += [outputs for time, outputs in machine.states if time < wish.start][-1:]
            assert any(state[wish.tag] == wish.value for state in states), f"never arrived: {wish}"


def check_each_write_has_its_own_command(story, machine):
    """No output changes unasked, twice, after a rejection, or after its sender was told the result."""
    unused = [wish for wish in story.wishes(device=machine.name) if wish.outcome not in NOT_EXECUTED]
    is_disturbed = machine.name in story.disturbed
    for time, tag, value in machine.writes:
        if (tag, value) == ("horn", 0) or (tag == "bridged" and is_disturbed):
            continue  # the end of a pulse, and a restored set-point
        causes = [
            wish
            for wish in unused
            if (wish.tag, wish.value) == (tag, value) and wish.start <= time <= wish.end
        ]
        assert causes, f"no command explains {machine.name}/{tag} = {value} at {time:.3f}"
        if not (tag == "follower" and is_disturbed):  # a bridge repeats a switch that got no response
            unused.remove(min(causes, key=lambda wish: wish.end))


def check_nothing_was_undone(story, machine):
    outputs = machine.outputs()
    assert not outputs["horn"], f"the pulse of {machine.name} never ended"
    source = story.source.registers[1][2 * "ab".index(machine.name) + 1]
    assert outputs["bridged"] == source, f"{machine.name}/bridged is out of date"
    if machine.name in story.disturbed:
        return
    edges = [wish.value for wish in story.wishes(device=machine.name, tag="follower")]
    assert [value for _, tag, value in machine.writes if tag == "follower"] == edges, "edges were lost"
    for tag in (*SWITCHES, *SET_POINTS, "shared"):
        candidates = []
        for wish in story.wishes(device=machine.name, tag=tag):
            if wish.outcome in {*CONFIRMED, DESIRED}:
                candidates = [
                    old for old in candidates if old.sender != wish.sender and old.end >= wish.start
                ]
            if wish.outcome not in NOT_EXECUTED:
                candidates.append(wish)
        if any(wish.outcome != "unknown" for wish in candidates):
            values = {min(wish.value, LIMIT) for wish in candidates}
            assert outputs[tag] in values, f"undone: {outputs[tag]} remains after {candidates}"


def check_failures_are_visible(story):
    for wishes in story.commands:
        outcomes = [wish.outcome for wish in wishes]
        assert set(outcomes) <= {*CONFIRMED, *NOT_EXECUTED, "unknown", DESIRED}, f"no result: {wishes}"
        failed = list(itertools.dropwhile(lambda wish: wish.outcome in {*CONFIRMED, DESIRED}, wishes))
        if not failed:
            continue
        assert not any(wish.outcome in CONFIRMED for wish in failed), f"went on after a failure: {wishes}"
        is_valid = all(wish.value < LIMIT for wish in wishes)
        assert len(story.commands) > 1 or story.disturbed or not is_valid, f"failed without cause: {wishes}"
        shown = {
            failure.tag
            for failure in story.site.gateway.dispatcher.status().failures
            if failed[0].sender in failure.issuer
            and datetime.fromisoformat(failure.time).timestamp() >= story.start_ms // 1000
        }
        assert shown & {f"{wish.device}/{wish.tag}" for wish in failed}, f"not in the status: {failed}"


async def play(folder, seed, lines):
    story, confirmed = Story(folder, seed, lines), 0
    async with story.site.running():
        await asyncio.sleep(10)
        for _ in range(BURSTS):
            await story.burst()
            for machine in story.machines.values():
                check_confirmed_commands_arrived(story, machine)
                check_each_write_has_its_own_command(story, machine)
                check_nothing_was_undone(story, machine)
            check_failures_are_visible(story)
            confirmed += len(story.wishes(outcome="sent"))
    assert confirmed > BURSTS, "too few commands succeeded to prove anything"


@seeds(6, of=100)
def test_commands_do_what_their_senders_meant(tmp_path, seed):
    lines = []
    try:
        # The Modbus client is connected to the server's session, without a socket.
        with patch.object(Listener, "serve", lambda _listener: asyncio.Event().wait()):
            run(play(tmp_path, seed, lines))
    except Exception as error:
        error.add_note("\n".join([f"seed {seed}:", *lines]))
        raise
