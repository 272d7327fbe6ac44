"""The driver against the simulated controller, in virtual time."""

import asyncio
import math
import struct
from random import Random

import pytest

from tests.drivers.modbus.gateway_rig import in_virtual_time
from tests.drivers.slmp.slmp_rig import Cable, plan_of, running, tag_keys
from tests.support.seeds import seeds

MISSING = "bad/no-such-address"
NUMBERS = {"INT": "h", "WORD": "H", "DINT": "i", "DWORD": "I", "TIME": "i", "LREAL": "d"}


def is_write(request):
    return request[11:13] == b"\x01\x14"


def draw_tag(dice, series):
    """Return a tag's keys, its device, the positions of its bits, and the value of these bits."""

    def unpack(code, length=0):
        def value(bits):
            data = sum(bit << at for at, bit in enumerate(bits)).to_bytes(8 * (length or 1), "little")
            values = list(struct.unpack_from(f"<{length or 1}{code}", data))
            return values if length else values[0]

        return value

    number, length = dice.choice([0, 500, 1400]) + dice.randrange(30), dice.choice([0, 0, 3, 40])
    array, bools = f"[{length}]" * bool(length), (lambda bits: bits) if length else (lambda bits: bits[0])
    name, code = dice.choice(list(NUMBERS.items()))
    size, bit, digits = 8 * struct.calcsize(code) * (length or 1), dice.randrange(16), dice.randint(1, 8)
    output = f"Y{number:o}" if series == "iq-f" else f"Y{number:X}"
    text, device, first, count, value = dice.choice(
        [
            (f"D{number} {name}{array}", "D", 16 * number, size, unpack(code, length)),
            (f"W{number:X} {name}{array}", "W", 16 * number, size, unpack(code, length)),
            (f"D{number}.{bit:X} BOOL{array}", "D", 16 * number + bit, length or 1, bools),
            (f"M{number} BOOL{array}", "M", number, length or 1, bools),
            (f"K{digits}M{number} DINT", "M", number, 4 * digits, unpack("i")),
            (output, "Y", number, 1, lambda bits: bits[0]),
        ]
    )
    return tag_keys(text) | {"write": {}}, device, range(first, first + count), value


@seeds(3, of=60)
@in_virtual_time
async def test_reads_and_writes_agree_with_a_model_of_the_bits(tmp_path, seed):
    dice, series = Random(seed), ("iq-f", "iq-r", "q")[seed % 3]
    tags, cable = {f"t{n}": draw_tag(dice, series) for n in range(30)}, Cable(series)
    model = {device: dice.getrandbits(8 * len(cable.memory[device])) for device in "DWMY"}
    for device, bits in model.items():
        cable.memory[device][:] = bits.to_bytes(len(cable.memory[device]), "little")

    def values():
        return {
            name: value([bool(model[device] >> at & 1) for at in bits])
            for name, (_, device, bits, value) in tags.items()
        }

    def is_finite(value):
        return all(map(math.isfinite, value if isinstance(value, list) else [value]))

    plan = plan_of(tmp_path, {name: tag[0] for name, tag in tags.items()}, series=series, bit_write="rmw")
    async with running(plan, cable) as site:
        for name, (_, device, bits, _) in tags.items():
            before, writes = model[device], sum(map(is_write, cable.requests))
            model[device] ^= dice.getrandbits(len(bits)) << bits.start
            if is_finite(value := values()[name]):
                assert await site.write(name, value) == "sent"
                assert sum(map(is_write, cable.requests)) == writes + 1
            else:
                model[device] = before
            assert {device: int.from_bytes(cable.memory[device], "little") for device in model} == model
        await asyncio.sleep(1.1)
        expected = {name: value for name, value in values().items() if is_finite(value)}
        assert {name: site.values()[name] for name in expected} == expected


@in_virtual_time
async def test_texts_and_floats(tmp_path):
    texts = {"code": "D0 STRING(4)", "odd": "D3 STRING(3)", "name": "D5 STRING(4) shift_jis"}
    texts |= {"wide": "D7 WSTRING(2)", "load": "D10 REAL", "loads": "D12 REAL[2]"}
    tags = {name: tag_keys(text) | {"write": {}} for name, text in texts.items()} | {"next": "D2 INT"}
    values = {"code": "AB12", "odd": "x", "name": "弁A", "wide": "Ā", "load": 21.1, "loads": [0.1, -3.0]}
    cable = Cable()
    cable.memory["D"][:20] = b"\x07" * 20
    async with running(plan_of(tmp_path, tags), cable) as site:
        assert {await site.write(name, value) for name, value in values.items()} == {"sent"}
        assert cable.memory["D"][:20] == b"AB12\7\7x\0\0\0\x95\xd9A\0\0\1\0\0\7\7"
        for name, value in ("code", "AB123"), ("code", "é"), ("load", 1e39), ("loads", [1.0]), ("load", "1"):
            assert (await site.write(name, value)).startswith("rejected found")
        await asyncio.sleep(1)
        assert site.values() == values | {"next": 0x0707}
        cable.memory["D"][:2], cable.memory["D"][20:28] = "弁".encode("shift_jis"), b"\xff" * 8
        await asyncio.sleep(1)
        assert site.values() == values | {
            "next": 0x0707, "code": "bad/invalid", "load": "bad/invalid", "loads": [None, -3.0],
        }  # fmt: skip
        assert "D10: found NaN" in next(iter(site.report().devices)).reason


async def reads_of_a_scan(cable):
    """Return the number of words in each request of the next second, without that for the mode."""
    cable.requests.clear()
    await asyncio.sleep(1)
    return [int.from_bytes(request[19:21], "little") for request in cable.requests if request[18] != 0xA9]


@in_virtual_time
async def test_neighbours_share_a_request_and_no_variable_is_split(tmp_path):
    tags = {f"d{n}": f"D{2 * n + 1} DINT" for n in range(500)} | {f"m{n}": f"M{n}" for n in range(5, 100)}
    tags |= {"first": "D0 INT", "far": "D5000 INT"}
    async with running(plan_of(tmp_path, tags), cable := Cable()):
        assert await reads_of_a_scan(cable) == [959, 42, 1, 7]


@in_virtual_time
async def test_addresses_beyond_the_device_range_affect_only_their_tags(tmp_path):
    tags, cable = {n: f"D{n} INT" for n in range(7900, 8400)} | {"across": "D8191 DINT"}, Cable()
    tags = {f"t{name}": text for name, text in tags.items()}
    async with running(plan_of(tmp_path, tags), cable) as site:
        missing = {"tacross", *(f"t{n}" for n in range(8192, 8400))}
        assert site.values() == {name: MISSING if name in missing else 0 for name in tags}
        assert len(cable.requests) < 50
        assert "device settings in GX Works (end code C056)" in next(iter(site.report().devices)).reason
        cable.set("D8399 INT", 5)
        await asyncio.sleep(12)
        assert site.values() == dict.fromkeys(tags, 0) | {"t8399": 5}
        assert await reads_of_a_scan(cable) == [500]


@in_virtual_time
async def test_a_halted_cpu_has_stale_values(tmp_path):
    async with running(plan_of(tmp_path, {"count": "D0 INT"}), cable := Cable()) as site:
        for status, mode in (0x22, "STOP"), (0, ""), (3, "PAUSE"), (1, ""):
            cable.set("SD203 WORD", status)
            await asyncio.sleep(2.1)
            assert site.values() == {"count": "uncertain/stale" if mode else 0}
            assert site.report().halted == ({"": f"the CPU is in {mode}"} if mode else {})


@in_virtual_time
async def test_end_codes_name_their_remedy(tmp_path):
    tags, cable = {"speed": tag_keys("D0 INT") | {"write": {}}}, Cable()
    async with running(plan_of(tmp_path, tags), cable) as site:
        site.driver.frames.watch(site.clock.monotonic_ns(), 10**9)
        cable.end_code = lambda request: 0x0055 * is_write(request)
        result = await site.write("speed", 1)
        assert result.startswith("rejected D0: the CPU does not allow writes in RUN: select 'Enable online")
        sent, received = site.driver.frames.read(0)[0]
        assert (sent.text, received.text[-15:]) == ("write 1 words of D from 0", "(end code 0055)")
        cable.end_code = lambda _request: 0xC0B2
        await asyncio.sleep(1)
        assert site.values() == {"speed": "bad/device-failure"}
        cable.end_code = lambda _request: 0xC201
        await asyncio.sleep(1)
        assert (site.values(), site.report().is_up) == ({"speed": "bad/config-fault"}, False)
        assert "remote password" in site.report().reason
        cable.end_code = lambda _request: 0
        await asyncio.sleep(11)
        assert (site.values(), site.report().warning, cable.connects) == ({"speed": 0}, "", 1)


@in_virtual_time
async def test_a_late_response_is_not_taken_for_that_of_the_next_request(tmp_path):
    cable = Cable()
    cable.set("D0 INT", 1)
    cable.set("W0 INT", 2)

    def delay_once(request):
        cable.delay_s = 2.2 if request[18] == 0xA8 and cable.connects == 1 else 0.3
        return 0

    async with running(plan_of(tmp_path, {"d": "D0 INT", "w": "W0 INT"}), cable) as site:
        cable.end_code = delay_once
        await asyncio.sleep(10)
        assert (cable.connects, site.report().is_up) == (2, True)
        for tag, value in ("d", 1), ("w", 2):
            assert set(site.sink.for_tag(tag)) == {(value, "good"), (None, "bad/comm-lost")}


@in_virtual_time
async def test_a_port_that_never_responds_gets_advice(tmp_path):
    cable = Cable()
    cable.alter = lambda _response: b""
    async with running(plan_of(tmp_path, {"m": "M0"}), cable) as site:
        await asyncio.sleep(1)
        assert "check that the port is set to SLMP with binary code" in site.report().reason


@pytest.mark.parametrize("bits", [range(16), range(15, -1, -1)])
@in_virtual_time
async def test_concurrent_writes_to_the_bits_of_a_word_undo_none(tmp_path, bits):
    tags = {f"b{bit}": {"at": f"D7.{bit:X}", "write": {}} for bit in bits}
    async with running(plan_of(tmp_path, tags, bit_write="rmw"), cable := Cable()) as site:
        assert set(await asyncio.gather(*(site.write(tag, True) for tag in tags))) == {"sent"}
        assert cable.memory["D"][12:18] == b"\0\0\xff\xff\0\0"
        cable.end_code = lambda request: 0xC05E * (not is_write(request))
        assert (await site.write("b0", False)).startswith("rejected"), "the word is unknown"
        assert cable.memory["D"][14] == 0xFF
