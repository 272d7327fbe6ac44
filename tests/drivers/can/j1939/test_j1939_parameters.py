"""`spn:` reads the live value of a parameter, whichever messages a database lists it in."""

from itertools import permutations

import pytest

from drivers.can.models import CanTag
from gateway.config.editing.native_tags import can_be_native
from tests.drivers.can.j1939_bench import Bench

PGNS = {"DM4": 65229, "DM25": 64951, "ET1": 65262, "Other": 65100, "Maker": 0xFF10, "Maker2": 0xFF11}
RAW = {name: 10 * number for number, name in enumerate(PGNS, 5)}  # each message has its own value


def bench_of(folder, names, spn):
    identifiers = {name: 0x980000FE | PGNS[name] << 8 for name in names}
    text = 'VERSION ""\nBS_:\nBU_:\n'
    for name, identifier in identifiers.items():
        text += f'BO_ {identifier} {name}: 8 Vector__XXX\n SG_ T : 0|8@1+ (1,-40) [0|0] "degC" Vector__XXX\n'
    text += 'BA_DEF_ SG_ "SPN" INT 0 524287;\n'
    text += "".join(f'BA_ "SPN" SG_ {identifier} T {spn};\n' for identifier in identifiers.values())
    (folder / "all.dbc").write_text(text)
    bench = Bench(
        f"links: {{bus: {{driver: can, channel: can0, database: {folder / 'all.dbc'}}}}}\n"
        f"devices: {{engine: {{link: bus, source: 0, tags: {{t: {{at: 'spn:{spn}'}}}}}}}}\n"
    )
    assert bench.problems == []
    bench.receive("\n".join(f"18{pgn:04X}00 {RAW[name]:02X}FFFFFFFFFFFFFF" for name, pgn in PGNS.items()))
    return bench


@pytest.mark.parametrize(
    ("spn", "names", "chosen"),
    [
        (110, ("DM4", "ET1", "Maker"), "ET1"),
        (110, ("DM25", "Other"), "ET1"),
        (110, ("DM4", "Maker"), "Maker"),
        (9000, ("DM4", "Other"), "Other"),
    ],
)
def test_the_order_of_the_database_does_not_matter(tmp_path, spn, names, chosen):
    for order in permutations(names):
        bench = bench_of(tmp_path, order, spn)
        assert (bench.devices["engine"].now, bench.warnings) == ({"t": (RAW[chosen] - 40, "good")}, ())


@pytest.mark.parametrize(
    ("spn", "names", "reason"),
    [
        (9000, ("Other", "DM4", "Maker"), "in several signals: Other.T, Maker.T"),
        (110, ("Maker", "Maker2"), "in several signals: Maker.T, Maker2.T"),
        (9000, ("DM4",), "only in a freeze frame: DM4.T"),
    ],
)
def test_an_unclear_parameter_is_bad_and_its_signals_are_named(tmp_path, spn, names, reason):
    bench = bench_of(tmp_path, names, spn)
    assert bench.devices["engine"].now == {"t": (None, "bad/config-fault")}
    (warning,) = bench.warnings
    assert f"found spn:{spn}, which is {reason}, expected the name of one signal" in warning


def test_the_console_keeps_the_structures_of_a_new_list_of_faults():
    assert not can_be_native(CanTag, {"at": "dm1"})


def test_faults_can_be_an_array_of_texts_on_an_opc_ua_server():
    bench = Bench(
        "links:\n  bus: {driver: can, channel: can0}\n"
        "  mes: {driver: opcua, role: server, listen: '127.0.0.1:4840'}\n"
        "devices: {engine: {link: bus, source: 0, tags: {faults: {at: dm1, native: true}}}}\n"
        "expose: [{link: mes, points: {engine/faults: {}}}]\n"
    )
    bench.receive("18FECA00 10FF64000101FFFF")
    text = "spn 100 fmi 1: Engine, oil pressure: below normal, most severe"
    assert bench.devices["engine"].now == {"faults": ([text], "good")}
