"""An edge node with one device, together with its broker, for the conformance suite."""

import asyncio
import math
from functools import partial

from driver_conformance import FLOW, LEVEL, NEIGHBOUR, SETPOINT, Adapter, Extreme, WriteFault
from driver_conformance.cable import Cable, listen
from gateway.core.command import Outcome
from gateway.kit.mqtt.wire import packets as p
from gateway.kit.mqtt.wire.decode import decode, parse_fixed_header
from gateway.kit.mqtt.wire.encode import encode
from gateway.kit.mqtt.wire.terms import Version
from gateway.kit.sparkplug.wire.payload import DataType, Metric, Payload, decode_payload, encode_payload

EXTREMES = {  # the metric's datatype and value field, the tag's type, the value, and the exact result
    "nan": (DataType.DOUBLE, "double_value", "float", math.nan, None),
    "infinity": (DataType.FLOAT, "float_value", "float", math.inf, None),
    "largest": (DataType.UINT64, "long_value", "int", 2**64 - 1, 2**64 - 1),
    "smallest": (DataType.INT64, "long_value", "int", 2**63, -(2**63)),
    "above_double": (DataType.INT64, "long_value", "float", 2**53 + 1, None),
}
NAMES = [LEVEL, FLOW, SETPOINT, NEIGHBOUR, *EXTREMES]
WILL_AFTER_S = 7.5  # one and a half times the node's keep-alive


class SparkplugNode(Adapter):
    stale_after_s = 10

    values = writer = None
    offset_s = seq = requests = bd_seq = 0
    granted_qos = 1
    is_silent = is_broker_down = is_flow_missing = ignores_write = False

    async def start(self, stack):
        self.values = {name: (0, self.now_ms()) for name in NAMES}
        self.cable = await Cable.forward_to(await listen(stack, self.serve), stack)

    def link(self):
        return {"driver": "sparkplug", "url": f"mqtt://127.0.0.1:{self.cable.port}"}

    def device(self):
        tags = {
            name: {"at": name, "type": EXTREMES[name][2] if name in EXTREMES else "int"} for name in NAMES
        }
        tags[SETPOINT]["write"] = tags[NEIGHBOUR]["write"] = {}
        return {"group": "north", "node": "edge", "device": "tank", "tags": tags}

    def set_value(self, tag, value):
        self.values[tag] = value, self.now_ms()
        self.publish("DDATA", [self.metric(tag)])

    def silence(self):
        self.is_silent = True
        will = Payload(metrics=[self.bd_seq_metric()])
        asyncio.get_running_loop().call_later(WILL_AFTER_S, self.deliver, "spBv1.0/north/NDEATH/edge", will)

    def outages(self):
        return self.silence, self.lose_device, self.stop_broker

    def lose_device(self):
        self.publish("DDEATH", [])
        self.is_silent = True

    def stop_broker(self):
        self.is_broker_down = True
        self.writer.transport.abort()

    def losing_packets(self, after):
        return self.cable.losing_packets(after)

    def hold_responses(self):
        self.ignores_write = True

    def resume(self):
        has_changed = self.is_silent or self.is_flow_missing
        self.bd_seq += self.is_silent
        self.is_silent = self.is_broker_down = self.is_flow_missing = self.ignores_write = False
        if has_changed:
            self.publish_births()

    def remove_point(self):
        self.is_flow_missing = True
        self.publish_births()

    def request_count(self):
        return self.requests

    def extremes(self):
        return [
            Extreme(tag=tag, send=partial(self.set_value, tag, value), exact=exact)
            for tag, (_, _, _, value, exact) in EXTREMES.items()
        ]

    def write_faults(self):
        arm = partial(setattr, self, "ignores_write", True)
        return [WriteFault(name="no report", outcome=Outcome.UNKNOWN, arm=arm)]

    def shift_clock(self, offset_s):
        shift_ms, self.offset_s = (offset_s - self.offset_s) * 1000, offset_s
        self.values = {name: (value, time_ms + shift_ms) for name, (value, time_ms) in self.values.items()}

    def queue_values(self, tag, values):
        for index, value in enumerate(values):
            asyncio.get_running_loop().call_later(index / 100, self.set_value, tag, value)
        return values

    def send_old_event(self, tag, value, *, age_s):
        time_ms = self.now_ms() - age_s * 1000
        self.publish(
            "DDATA", [Metric(alias=NAMES.index(tag), timestamp=time_ms, long_value=value, is_historical=True)]
        )

    def grant_less(self):
        self.granted_qos = 0
        return "QoS 0"

    def now_ms(self):
        return self.clock.wall_ns() // 10**6 + self.offset_s * 1000

    def bd_seq_metric(self):
        return Metric(name="bdSeq", datatype=DataType.UINT64, long_value=self.bd_seq)

    def metric(self, name, *, is_birth=False):
        datatype, field, *_ = EXTREMES.get(name, (DataType.INT64, "long_value"))
        value, time_ms = self.values[name]
        definition = {"name": name, "datatype": datatype} if is_birth else {}
        return Metric(alias=NAMES.index(name), timestamp=time_ms, **{field: value}, **definition)

    def publish_births(self):
        self.seq = 0
        self.publish("NBIRTH", [self.bd_seq_metric()])
        names = [name for name in NAMES if name != FLOW or not self.is_flow_missing]
        self.publish("DBIRTH", [self.metric(name, is_birth=True) for name in names])

    def publish(self, kind, metrics):
        if not self.is_silent:
            topic = f"spBv1.0/north/{kind}/edge" + ("/tank" if kind[0] == "D" else "")
            self.deliver(topic, Payload(timestamp=self.now_ms(), seq=self.seq, metrics=metrics))
            self.seq = (self.seq + 1) % 256

    def deliver(self, topic, payload):
        self.send(p.Publish(topic=topic, payload=encode_payload(payload)))

    def send(self, packet):
        if self.writer is not None and not self.writer.is_closing():
            self.writer.write(encode(packet, self.version))

    async def serve(self, reader, writer):
        self.version = Version.V5
        while not self.is_broker_down:
            header = await reader.readexactly(2)
            while (size := parse_fixed_header(header, 0)[1]) < 0:
                header += await reader.readexactly(1)
            match packet := decode(header[0], await reader.readexactly(size), self.version):
                case p.Connect():
                    self.version, self.writer = packet.version, writer
                    self.send(p.Connack(session_present=False, reason=0))
                case p.Subscribe():
                    reasons = (self.granted_qos,) * len(packet.subscriptions)
                    self.send(p.Suback(packet_id=packet.packet_id, reasons=reasons))
                case p.Pingreq():
                    self.send(p.Pingresp())
                case p.Publish(topic="spBv1.0/north/NCMD/edge"):
                    self.requests += 1
                    self.publish_births()
                case p.Publish(topic="spBv1.0/north/DCMD/edge/tank"):
                    for metric in decode_payload(packet.payload).metrics:
                        self.writes.append((NAMES[metric.alias], metric.long_value))
                        self.record_state()
                        if not self.ignores_write:
                            self.set_value(NAMES[metric.alias], metric.long_value)
