"""The senders of commands to the actuator: over MQTT, Sparkplug and each kind of server."""

from __future__ import annotations

import asyncio
import json
from contextlib import closing, suppress
from random import Random

from gateway.kit.sparkplug.wire.payload import Metric, Payload, encode_payload
from tests.simulation.gateway.oracle.commands import LIMIT, RESPONSE_S, Command
from tests.simulation.gateway.parts.actuator import SET_POINTS, SWITCHES
from tests.simulation.gateway.parts.part import Config, Part
from tests.simulation.gateway.parts.registers import interruption
from tests.simulation.gateway.parts.remote import DISCONNECTED
from tests.simulation.gateway.peers.writers import ADDRESSES, WRITERS
from tests.simulation.gateway.story import Options, Site

UPLINKS = ("cloud", "scada")
PORTS = {name: port for port, name in enumerate(WRITERS, 5040)}
PAUSES_S = (0.001, 0.001, 0.004, 0.02, 0.3, 1.5)
INT64, BOOLEAN = 4, 11  # Sparkplug's data types


class Commands(Part):
    """The options name servers. Each transmission is a note `command`, and a server's reply a `result`."""

    name, share, weight = "commands", 1, 5

    @classmethod
    def fits(cls, site: Site) -> bool:
        return "actuator" in site

    @classmethod
    def choose(cls, dice: Random, site: Site) -> Options:
        return dict.fromkeys(dice.choices(list(WRITERS), [4, 2, 2, 1], k=2), True)

    @classmethod
    def episodes(cls, dice: Random, site: Site) -> list[list[str]]:
        senders = [*site[cls.name], *(name for name in ("cloud", "cloud", *UPLINKS) if name in site)]
        tags = dice.sample(list(ADDRESSES), dice.choice([1, 3, 6]))  # few tags collide more often
        burst = "; ".join(
            f"{_draw_command(dice, dice.choice(senders), tags)}; actuator pause {dice.choice(PAUSES_S)}"
            for _ in range(dice.randint(1, 7))
        )
        interrupt, resend = interruption(dice, "actuator"), "commands resend 1; commands resend 2"
        cut = f"gateway {dice.choice(['power_cut', 'power_cut', 'kill'])}"
        resend_all = "; ".join(f"commands resend {back}" for back in range(burst.count("cloud") or 1, 0, -1))
        episodes = [
            [burst],
            [f"{burst}; {resend}"],
            [f"{burst}; {interrupt}; actuator pause 1; {resend}"],
            [f"{burst}; {interrupt}; actuator pause 0.3; {burst}", resend],
            [f"actuator lose_response; {burst}", resend],
            [f"actuator lose_response; {burst}; {cut}; actuator pause 1; {resend_all}"],
        ]
        for name in UPLINKS:
            if name in site:
                held = (
                    f"{name} goes silent; {_draw_command(dice, name, tags)}; wait {dice.choice([7, 12, 28])}"
                )
                episodes.append([f"{held}; {name} goes up"])
        if "cloud" in site:
            pauses = [dice.choice(choices) for choices in ((0.3, 0.45), (0.3, 0.9), (0.1, 4, 8), (0.2, 2, 6))]
            episodes.append([flash_during_cut(interrupt, *pauses)])
        if "operator" in site:
            inhibit = f"operator override inhibit {tags[0]} 40"
            episodes += [[f"{burst}; {inhibit}", burst], [f"{inhibit}; {interrupt}; wait 1; {burst}"]]
            inhibit_all = "; ".join(f"operator override inhibit {tag} 4" for tag in tags)
            episodes.append([f"actuator lose_response; {burst}; {inhibit_all}"])
        return episodes

    def configure(self, config: Config) -> None:
        rules = {"cloud": {"topic": "set", "reply": "ack"}, "scada": {}}
        config["commands"] = [
            {"uplink": name, "match": "actuator/*", **rules[name]}
            for name in UPLINKS
            if name in self.trace.site
        ]
        if "scada" in self.trace.site:  # a node accepts commands only for the devices that it publishes
            config["publish"].append({"uplink": "scada", "match": "actuator/*"})
        for name in sorted(self.options):
            link, exposure = {
                "modbus": ({}, {"unit": 1}),
                "iec104": ({}, {"common_address": 1}),
                "dnp3": ({"role": "outstation"}, {}),
                "opcua": ({"security": ["none"], "anonymous": "operator"}, {}),
            }[name]
            config["links"][name] = {
                "driver": name,
                "role": "server",
                "listen": f"127.0.0.1:{PORTS[name]}",
            } | link
            points = {f"actuator/{tag}": {"write": True, **_served(name, tag)} for tag in ADDRESSES}
            config["expose"].append({"link": name, **exposure, "points": points})

    async def start(self) -> None:
        self._commands: list[Command] = []
        self._clock_offset_s: float | None = None
        self._ttl_s: float | None = None
        self._sessions = {name: asyncio.Semaphore(4 if name == "modbus" else 1) for name in WRITERS}

    async def do_send(self, sender: str, *assignments: str) -> None:
        values = {tag: int(value) for tag, value in (text.split("=") for text in assignments)}
        command = Command(f"id-{len(self._commands)}", sender, values)
        self._commands.append(command)
        if sender in self.options:
            self.world.spawn(self._write(command))
        else:
            self._publish(command)

    async def do_clock(self, offset_s: str) -> None:
        """Set the senders' clock this far ahead. From now on, MQTT commands carry its time too."""
        self._clock_offset_s = float(offset_s)

    async def do_ttl(self, ttl_s: str) -> None:
        """Give later MQTT commands their time and this `ttl`."""
        self._clock_offset_s, self._ttl_s = self._clock_offset_s or 0, float(ttl_s)

    async def do_resend(self, back: str) -> None:
        """Send an MQTT command again with its id. 1 is the latest."""
        sent = [command for command in self._commands if command.sender == "cloud"]
        if len(sent) >= int(back):
            self._publish(sent[-int(back)])

    async def observe(self) -> None:
        if self._commands:
            failures = (await self.world.get("/v1/status"))["commands"]["failures"]
            self.world.note(self.name, "failures", [(f["issuer"], f["tag"], f["count"]) for f in failures])

    def _publish(self, command: Command) -> None:
        if command.sender not in self.trace.site:
            return
        time_ms = self.world.to_ms(self.world.now_s() + (self._clock_offset_s or 0))
        if command.sender == "cloud":
            parts = [{"tag": tag, "v": value} for tag, value in command.values.items()]
            body = {"id": command.id, "device": "actuator"} | ({"values": parts} if parts[1:] else parts[0])
            body |= {} if self._clock_offset_s is None else {"t": time_ms}
            body |= {} if self._ttl_s is None else {"ttl": self._ttl_s}
            topic, payload = "set", json.dumps(body).encode()
        else:
            metrics = [
                Metric(name=tag, datatype=INT64, long_value=value)
                if tag in SET_POINTS
                else Metric(name=tag, datatype=BOOLEAN, boolean_value=bool(value))
                for tag, value in command.values.items()
            ]
            topic = "spBv1.0/plant/DCMD/gw/actuator"
            payload = encode_payload(Payload(timestamp=time_ms, metrics=metrics))
        if self.world.parts[command.sender].publish(topic, payload):
            self.world.note(self.name, "command", command)

    async def _write(self, command: Command) -> None:
        with suppress(*DISCONNECTED):
            async with self._sessions[command.sender], asyncio.timeout(RESPONSE_S):
                reader, writer = await asyncio.open_connection("127.0.0.1", PORTS[command.sender])
                with closing(writer):
                    self.world.note(self.name, "command", command)
                    is_confirmed = await WRITERS[command.sender](reader, writer, command.values)
                self.world.note(self.name, "result", (command.id, "sent" if is_confirmed else "unknown"))
                await asyncio.sleep(0.01)  # until the server has seen the connection close


def flash_during_cut(interrupt: str, *pauses_s: float) -> str:
    """Return steps that lose the end of a pulse, interrupt the gateway, and then turn that output on."""
    steps = ("commands send cloud flash=1", "actuator goes silent", interrupt, "actuator goes up")
    paused = [f"{step}; actuator pause {pause_s}" for step, pause_s in zip(steps, pauses_s, strict=True)]
    return "; ".join([*paused, "commands send cloud lamp=1"])


def _served(server: str, tag: str) -> Config:
    address, is_number = ADDRESSES[tag], tag in SET_POINTS
    if server == "modbus" and tag in SWITCHES:
        return {"at": "hr:0", "bit": SWITCHES.index(tag)}
    return {
        "modbus": {"at": f"hr:{address}", "type": "uint16"} if is_number else {"at": f"co:{address}"},
        "iec104": {"at": address, "type": "float" if is_number else "single", "command_only": True},
        "dnp3": {"at": f"{'ao' if is_number else 'bo'}:{address}", "command_only": True},
        "opcua": {},
    }[server]


def _draw_command(dice: Random, sender: str, tags: list[str]) -> str:
    chosen = [dice.choice(tags)]
    if dice.random() < 0.4:
        if sender in UPLINKS:
            chosen = dice.sample(tags, dice.randint(1, len(tags)))
        elif sender == "modbus":
            chosen = SWITCHES if chosen[0] in SWITCHES else SET_POINTS[: dice.randint(2, 3)]
    return " ".join([f"commands send {sender}", *(f"{tag}={_draw_value(dice, tag)}" for tag in chosen)])


def _draw_value(dice: Random, tag: str) -> int:
    if tag in SET_POINTS:  # some are too high for the device, and some for the gateway
        return dice.randrange(1, LIMIT) + dice.choice([0] * 8 + [LIMIT, 2 * LIMIT])
    return 1 if tag == "horn" else dice.randrange(2)
