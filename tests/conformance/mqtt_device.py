"""A device and its broker for the conformance suite. `FLOW` has a topic of its own."""

import asyncio
import itertools
import json
import math
from functools import partial

from driver_conformance import FLOW, LEVEL, NEIGHBOUR, SETPOINT, Adapter, Extreme, OutputTag, WriteFault
from driver_conformance.cable import Cable, listen
from gateway.core.command import Outcome
from gateway.kit.mqtt.wire import packets as p
from gateway.kit.mqtt.wire.decode import decode, parse_fixed_header
from gateway.kit.mqtt.wire.encode import encode
from gateway.kit.mqtt.wire.terms import PacketType, Version

EXTREMES = {"nan": math.nan, "above_double": 2**53 + 1, "largest": 2**64 - 1, "too_large": 2**70}
NOT_AUTHORIZED = 0x87
PERIOD_S = 5


class MqttSensor(Adapter):
    stale_after_s = 150  # set on the device, because the default of an hour would make the laws slow
    recovers_within_s = 160
    offset_s = 0
    granted_qos = 1
    is_silent = is_flow_silent = is_withholding = False
    write_fault = None

    async def start(self, stack):
        self.numbers = dict.fromkeys([LEVEL, FLOW, SETPOINT, NEIGHBOUR, *EXTREMES], 0)
        self.subscribers = set()
        self.requests = 0
        self.packet_ids = itertools.cycle(range(1, 65536))
        self.cable = await Cable.forward_to(await listen(stack, self.serve), stack)
        task = asyncio.create_task(self.keep_reporting())
        stack.push_async_callback(asyncio.wait, [task])
        stack.callback(task.cancel)

    def link(self):
        return {"driver": "mqtt", "url": f"mqtt://127.0.0.1:{self.cable.port}"}

    def device(self):
        tags = {name: {"at": name, "type": "int"} for name in self.numbers}
        tags[FLOW]["topic"] = "./flow"
        for name in (SETPOINT, NEIGHBOUR):  # the laws expect `sent` as the final outcome
            tags[name]["write"] = {"topic": "./set", "payload": {name: "{value}"}, "verify": "none"}
        return {
            "topic": "sensor",
            "availability": "./state",
            "time": "t",
            "stale_after": f"{self.stale_after_s}s",
            "tags": tags,
        }

    def output_tags(self):
        def tag(name, payload):
            return {
                "at": name,
                "type": "int",
                "write": {"topic": "./set", "payload": payload, "verify": "none"},
            }

        return super().output_tags() | {
            "dimmer": OutputTag.number(
                tag("dimmer", {SETPOINT: 17, "dimmer": "{value}"}),
                parts=lambda value: {SETPOINT: 17, "dimmer": value},
            ),
            "slowly": OutputTag(
                keys=tag("slowly", {NEIGHBOUR: "{value}", "ramp": 5}),
                values=(2, 3, 60),
                parts=lambda value: {NEIGHBOUR: value, "ramp": 5},
            ),
        }

    def set_value(self, tag, value):
        self.numbers[tag] = value
        self.report()

    def silence(self):
        self.is_silent = True

    def losing_packets(self, after):
        return self.cable.losing_packets(after)

    def hold_responses(self):
        self.cable.hold_responses()

    def resume(self):
        self.is_silent = self.is_flow_silent = self.is_withholding = False
        self.write_fault = None
        self.cable.repair()
        self.publish("sensor/state", b"online")

    def outages(self):
        return (self.cable.stall, self.cable.cut)

    def freezes(self):
        return (self.silence, self.send_will)

    def send_will(self):
        self.silence()
        self.publish("sensor/state", b"offline")

    def silence_part(self):
        self.is_flow_silent = True

    remove_point = silence_part

    def request_count(self):
        return self.requests

    def withhold_values(self):
        self.is_withholding = True

    def extremes(self):
        return [
            Extreme(tag=tag, send=partial(self.set_value, tag, value), exact=value if value < 2**64 else None)
            for tag, value in EXTREMES.items()
        ]

    def write_faults(self):
        return [
            WriteFault(name=name, outcome=outcome, arm=partial(setattr, self, "write_fault", name))
            for name, outcome in (
                ("refusal", Outcome.REJECTED),
                ("no response", Outcome.UNKNOWN),
                ("disconnect", Outcome.UNKNOWN),
            )
        ]

    def shift_clock(self, offset_s):
        self.offset_s = offset_s

    def queue_values(self, tag, values):
        self.cable.hold_responses()
        asyncio.get_running_loop().call_later(0.3, self.cable.repair)
        for value in values:
            self.set_value(tag, value)
        return values

    def send_old_event(self, tag, value, *, age_s):
        self.publish_fields("sensor", {tag: value}, age_s)

    def grant_less(self):
        self.granted_qos = 0
        return "QoS 0"

    async def keep_reporting(self):
        while True:
            self.report()
            await asyncio.sleep(PERIOD_S)

    def report(self):
        if not self.is_silent:
            self.publish_fields("sensor", {name: n for name, n in self.numbers.items() if name != FLOW})
            if not self.is_flow_silent:
                self.publish_fields("sensor/flow", {FLOW: self.numbers[FLOW]})

    def publish_fields(self, topic, fields, age_s=0):
        time_ms = self.clock.wall_ns() // 10**6 + (self.offset_s - age_s) * 1000
        self.publish(topic, json.dumps({**fields, "t": time_ms}).encode())

    def publish(self, topic, payload):
        qos = self.granted_qos
        packet = p.Publish(topic=topic, payload=payload, qos=qos, packet_id=qos and next(self.packet_ids))
        for writer in self.subscribers:
            if not writer.is_closing():
                writer.write(encode(packet, Version.V5))

    async def serve(self, reader, writer):
        try:
            while True:
                header = await reader.readexactly(2)
                while (size := parse_fixed_header(header, 0)[1]) < 0:
                    header += await reader.readexactly(1)
                if response := self.respond(
                    decode(header[0], await reader.readexactly(size), Version.V5), writer
                ):
                    writer.write(encode(response, Version.V5))
        finally:
            self.subscribers.discard(writer)

    def respond(self, packet, writer):
        self.requests += isinstance(packet, p.Connect | p.Subscribe)
        match packet:
            case p.Connect():
                return p.Connack(session_present=False, reason=0)
            case p.Subscribe() if not self.is_withholding:
                self.subscribers.add(writer)
                return p.Suback(
                    packet_id=packet.packet_id, reasons=(self.granted_qos,) * len(packet.subscriptions)
                )
            case p.Unsubscribe():
                return p.Unsuback(packet_id=packet.packet_id, reasons=(0,) * len(packet.filters))
            case p.Pingreq():
                return p.Pingresp()
            case p.Publish():
                return self.write(packet, writer)
            case p.Disconnect():
                writer.close()
        return None

    def write(self, packet, writer):
        acknowledge = partial(p.Acknowledgement, type=PacketType.PUBACK, packet_id=packet.packet_id)
        if self.write_fault == "refusal":
            return acknowledge(reason=NOT_AUTHORIZED)
        for tag, value in json.loads(packet.payload).items():
            self.writes.append((tag, value))
            self.set_value(tag, value)
        self.record_state()
        if self.write_fault == "disconnect":
            writer.close()
        return None if self.write_fault else acknowledge()
