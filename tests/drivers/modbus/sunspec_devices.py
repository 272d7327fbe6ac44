"""The registers of SunSpec devices, built from pysunspec2's definitions, and its decoding of them."""

import random
import struct

from sunspec2.device import get_model_def
from sunspec2.modbus.client import SunSpecModbusClientDevice

from tests.drivers.modbus.pymodbus_server import pymodbus_server


def words_of(data):
    return list(struct.unpack(f">{len(data) // 2}H", data))


def model(number, *, repeats=2, **values):
    """Return a model with seeded values, a fifth of them not implemented. `values` sets points by name."""
    rng, definition = random.Random(number), get_model_def(number)["group"]

    def counts(group):
        return {group.get("count")}.union(*map(counts, group.get("groups", ())))

    def point_words(point):
        kind, size, value = point["type"], point["size"], values.get(point["name"])
        if kind == "string":
            return words_of((value or "ab").encode().ljust(2 * size, b"\0"))
        if value is not None:
            return words_of(value.to_bytes(2 * size, signed=True))
        if kind == "sunssf":
            return [rng.randint(-2, 2) & 0xFFFF]
        is_missing = rng.random() < 0.2
        if kind == "float32":
            return words_of(struct.pack(">f", float("nan") if is_missing else rng.randrange(4000) / 4))
        if not is_missing:
            return [rng.randrange(0xFFFF) for _ in range(size)]
        return [0x8000, 0, 0, 0][:size] if kind.startswith("int") else [0 if "acc" in kind else 0xFFFF] * size

    def group_words(group):
        words = [word for point in group.get("points", ()) for word in point_words(point)]
        for child in group.get("groups", ()):
            for _ in range(repeats if "count" in child else 1):
                words += group_words(child)
        return words

    values = dict.fromkeys(counts(definition), repeats) | values
    body = group_words(definition)[2:]
    return [number, len(body), *body]


def chain(*models, maker="Acme"):
    """Return the registers of a device with the common model and `models`."""
    words = [word for registers in models for word in registers]
    return [0x5375, 0x6E53, *model(1, Mn=maker, Md="Sun 5"), *words, 0xFFFF, 0]


def inverter(maker="Acme"):
    """Return an inverter that feeds in 3,680 W, with its models in unusual positions."""
    return chain(model(11), model(101, W=368, W_SF=1, St=4), model(123), model(160), maker=maker)


def serve(words):
    return pymodbus_server(unit=1, bits=[[False] * 16] * 2, words=[{40000: words}, {0: [0]}])


def reference_values(words):
    """Return the values that pysunspec2 reads, by address."""

    class Device(SunSpecModbusClientDevice):
        def read(self, addr, count):
            addr, count = int(addr), int(count)  # pysunspec2 also passes floats
            return struct.pack(f">{count}H", *words[addr - 40000 : addr - 40000 + count])

    def points(group):
        yield from group.points.values()
        for children in group.groups.values():
            for child in children if isinstance(children, list) else [children]:
                yield from points(child)

    def value_of(point):
        if isinstance(point.sf, str):
            factor = point.group.points.get(point.sf) or point.model.points[point.sf]
            if factor.value is None:
                return None
        elif point.sf is not None:  # pysunspec2 looks a constant factor up as if it were a name
            return None if point.value is None else point.value * 10**point.sf
        return point.cvalue

    device = Device()
    device.scan(connect=False)
    return {
        instance.model_addr + point.offset: value_of(point)
        for instance in device.model_list
        for point in points(instance)
        if point.offset >= 2 and point.pdef["type"] not in {"pad", "sunssf", "ipaddr", "ipv6addr", "eui48"}
    }
