"""A simulated M-Bus meter for the conformance suite. `FLOW` is in its second telegram."""

from functools import partial

from driver_conformance import FLOW, LEVEL, Adapter, Cable, Extreme, listen
from drivers.mbus.tools.meters import encode_record
from tests.drivers.mbus.mbus_rig import NUMBER, FaultyBus, is_data_request, meter_with

EXTREMES = {  # tag: record, its header, the extreme data, the exact value
    "nan": ("power", "052e", "0000c07f", None),
    "invalid": ("pressure", "026b", "0080", None),
    "bad_digit": ("mass", "0a1b", "e0dd", None),
    "above_double": ("dimensionless", "07fd3a", "0100000000002000", None),
    "largest": ("error-mask", "07fd18", "ffffffffffffff7f", 2**63 - 1),
}
RECORDS = {LEVEL: "energy", FLOW: "volume", **{tag: record for tag, (record, *_) in EXTREMES.items()}}


class MbusMeter(Adapter):
    stale_after_s = 9

    async def start(self, stack):
        self.meter = meter_with({"energy": 1})
        for record, header, data, _ in EXTREMES.values():
            self.meter.records[record] = bytes.fromhex(header + "0" * len(data))
        self.meter.records["filler"] = b"\x2f" * 188
        self.bus, self.values, self.is_removed = FaultyBus([self.meter]), {}, False
        self.cable = await Cable.forward_to(await listen(stack, self.bus.serve), stack)

    def link(self):
        return {"driver": "mbus", "host": f"127.0.0.1:{self.cable.port}"}

    def device(self):
        tags = {tag: {"at": record, "scan": "normal"} for tag, record in RECORDS.items()}
        return {"number": NUMBER, "tags": tags}

    def set_value(self, tag, value):
        self.values[tag] = value
        if tag != FLOW or not self.is_removed:
            self.meter.records[RECORDS[tag]] = encode_record(RECORDS[tag], value)

    def silence(self):
        self.bus.alter = lambda *_: b""

    def silence_part(self):
        self.bus.alter = lambda request, response: b"" if request[1] == 0x5B else response

    def remove_point(self):
        self.meter.records["volume"], self.is_removed = b"\x2f" * 8, True

    def lose_link(self):
        self.cable.cut()

    def outages(self):
        return self.silence, self.cable.cut

    def resume(self):
        self.bus.alter, self.is_removed = lambda _request, response: response, False
        self.set_value(FLOW, self.values[FLOW])
        self.cable.repair()

    def request_count(self):
        return sum(map(is_data_request, self.bus.received))

    def extremes(self):
        return [
            Extreme(
                tag=tag,
                send=partial(self.meter.records.__setitem__, record, bytes.fromhex(header + data)),
                exact=exact,
            )
            for tag, (record, header, data, exact) in EXTREMES.items()
        ]
