"""Modbus and IEC 104 across cuts of 1 to 60 s, with a stop, a kill, a freeze, a takeover and TLS.

Each site has a network of its own, and all run at the same time. The devices execute whatever arrives.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import shutil
import ssl
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack, closing, suppress
from random import Random

import pytest

from driver_conformance import LEVEL, SETPOINT
from gateway.aio.clock import SystemClock
from gateway.cluster.embedded.initialise import initialise_member
from gateway.features.redundancy.starter import create_pair
from tests.conformance.subjects import SHIPPED
from tests.support.cable import private_network
from tests.support.certificates import Authority
from tests.support.data_checks import data_check
from tests.system.cuts import cut_rig
from tests.system.cuts.cut_rig import CONFIRMED, HTTP, HTTP_PORT, command, interrupt, revive
from tests.system.waiting import LOOPBACK, Background, until

pytestmark = [pytest.mark.kills, pytest.mark.long, pytest.mark.timeout(1800)]
PORT = 5020
TIMEOUTS_S = {"modbus": 1, "iec104": 10}
INTERRUPTIONS = {
    "single": (None, None, None, "stop", "kill", "freeze", "freeze"),
    "pair": ("stop", "kill", "freeze", "freeze"),
}


class Site:
    """One device, its gateway or pair, and a program whose set-points rise."""

    def __init__(self, stack, make_gateway, driver, transport, kind):
        self.name, self.timeout_s = f"{driver}-{transport}-{kind}", TIMEOUTS_S[driver]
        self.cable = stack.enter_context(private_network())
        self.outcomes, self.history = {}, []  # final outcomes by value; the cuts so far
        self._values, self._client_ports = itertools.count(1), set()
        background, ends = stack.enter_context(closing(Background())), AsyncExitStack()
        stack.callback(lambda: background.call(ends.aclose()))
        self._pool = stack.enter_context(ThreadPoolExecutor(4))
        members = [make_gateway(name=f"{self.name}/{n}") for n in range(3 if kind == "pair" else 1)]
        for member in members:
            stack.callback(member.kill)
            cut_rig.write_token(member.config_dir)
        self.gateways, folder = members[:2], members[0].folder.parent
        self.device = SHIPPED[driver][0](clock=SystemClock(), folder=folder)
        link = {"driver": driver, "host": f"{LOOPBACK}:{PORT}", "reconnect": {"max": "3s"}}
        context = None
        if transport == "tls":
            authority, context = Authority(folder, "ca"), ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
            context.load_cert_chain(*authority.issue("device"))
            files = zip(("ca", "cert", "key_file"), (authority.file, *authority.issue("gw")), strict=True)
            link |= {"transport": "tls"} | {key: str(path) for key, path in files}
        background.call(self._start_device(ends, context))
        keys = self.device.device()
        keys["tags"] = {tag: keys["tags"][tag] for tag in (LEVEL, SETPOINT)}
        site = {"links": {"plc": link}, "devices": {"plc": {"link": "plc", **keys}}}
        if kind == "pair":
            configure_pair(members, site)
        else:
            members[0].configure({"version": 1, "gateway": {"name": "gw"}, "http": HTTP} | site)
        for member in members:
            member.launch()
        for member in members:
            member.await_log("gateway runs", within_s=120)

    async def _start_device(self, ends, context):
        async def serve(reader, writer):
            self._client_ports.add(port := writer.get_extra_info("peername")[1])
            with closing(writer), suppress(OSError, EOFError):
                await self.device.serve(reader, writer)
            self._client_ports.discard(port)

        await self.device.start(ends)
        ends.callback((await asyncio.start_server(serve, LOOPBACK, PORT, ssl=context)).close)

    def written(self):
        return [int(value) for _, value in list(self.device.writes)]

    def send(self, gateway):
        """Command the next value, and return it."""
        value = next(self._values)
        self.outcomes[value] = "open"
        port = HTTP_PORT + self.gateways.index(gateway)
        self.outcomes[value] = command(f"c{value}", "plc", {SETPOINT: value}, port=port)
        return value

    def find_active(self, gateways):
        """Send commands until one of these gateways has one confirmed, and return that gateway."""

        def try_each():
            time.sleep(0.3)
            return next((each for each in gateways if self.outcomes[self.send(each)] in CONFIRMED), None)

        return until(try_each, lambda: f"a confirmed command: {self.history}", within_s=120)

    def cut(self, dice, how):
        """Cut the line shortly before a command, interrupt its gateway, and check what arrives afterwards."""
        active, cut_s = self.find_active(self.gateways), cut_rig.draw_cut_s(dice)
        others = [gateway for gateway in self.gateways if gateway is not active]
        self.history.append((how, round(cut_s, 1), len(self.outcomes) + 1))
        time.sleep(dice.uniform(0, 1))
        # In a pair, only the present connections fail, so that the partner reaches the device.
        self.cable.cut(*(list(self._client_ports) if others else [PORT]))
        healing = threading.Timer(cut_s, self._heal, [how, time.monotonic() + self.timeout_s + 2])
        healing.start()
        time.sleep(dice.choice([0, 0, dice.uniform(0, 1)]))
        sending = self._pool.submit(self.send, active)
        time.sleep(dice.uniform(0.1, 0.9))
        if how is not None:
            interrupt(active, how)
        if how != "freeze":
            sending.result()
            revive(active)
        if others or how != "freeze":
            self.find_active(others if how == "freeze" else self.gateways)
        healing.join()
        cut_rig.wait_for_resends(self.cable, PORT)
        time.sleep(0.5)
        self.check()
        revive(active)
        sending.result()

    def _heal(self, how, expired_s):
        is_expired = how == "freeze" and time.monotonic() > expired_s
        ended = {value for value, outcome in dict(self.outcomes).items() if outcome != "open"}
        frozen = {self.history[-1][2]} if is_expired else set()
        self.given_up = (ended | frozen) - set(self.written())
        self.cable.heal()

    def check(self):
        written, context = self.written(), f"{self.name}: {self.history}, {self.outcomes}"
        confirmed = {value for value, outcome in self.outcomes.items() if outcome in CONFIRMED}
        with data_check():
            assert not self.given_up & set(written), f"a write arrived after it was given up: {context}"
            assert written == sorted(set(written)), f"a write arrived after a newer one: {context}"
            assert confirmed <= set(written), f"a confirmed write is missing: {context}"


def configure_pair(members, site):
    addresses = [f"{LOOPBACK}:{7401 + number}" for number in range(len(members))]
    folders = create_pair(members[0].folder.parent / "pair", "north", addresses, days=365)
    for number, (member, folder) in enumerate(zip(members, folders, strict=True)):
        shutil.copytree(folder, member.config_dir, dirs_exist_ok=True)
        file = member.config_dir / "gateway.yaml"
        if member is not members[-1]:
            lines = [line for line in file.read_text().splitlines() if not line.startswith("http:")]
            sections = site | {"http": HTTP | {"listen": f"{LOOPBACK}:{HTTP_PORT + number}"}}
            file.write_text(
                "\n".join(lines + [f"{key}: {json.dumps(keys)}" for key, keys in sections.items()])
            )
        member.state.mkdir()
        initialise_member(member.config_dir, member.state, is_joining=False)


def test_no_write_arrives_after_it_was_given_up_or_after_a_newer_one(make_gateway):
    starting = threading.Lock()

    def live(case):
        with ExitStack() as stack:
            with starting:
                site = Site(stack, make_gateway, *case)
            dice = Random(site.name)
            for how in dice.sample(INTERRUPTIONS[case[2]], len(INTERRUPTIONS[case[2]])):
                site.cut(dice, how)
            site.find_active(site.gateways)
            site.check()
            lost = [value for *_, value in site.history if site.outcomes[value] in {"unknown", None}]
            print(site.name, site.history, "given up:", lost)
            assert lost, f"{site.name}: no cut has hit a write"

    cases = list(itertools.product(TIMEOUTS_S, ("tcp", "tls"), INTERRUPTIONS))
    with ThreadPoolExecutor(len(cases)) as pool:
        errors = [future.exception() for future in [pool.submit(live, case) for case in cases]]
    if any(errors):
        raise ExceptionGroup("sites failed", list(filter(None, errors)))
