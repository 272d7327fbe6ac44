"""A database that lists one PGN for each of several equal units, as the makers of chargers do."""

import asyncio

import pytest
from click.testing import CliRunner

from drivers.can.browse import CanBrowser
from drivers.can.database.load import read_database
from drivers.can.tools.traffic import Traffic
from drivers.can.wire.frame import EXTENDED
from gateway.cli.main import cli
from tests.drivers.browse_rig import browsing, site_of
from tests.drivers.can.j1939_bench import Bench

UNITS = {"A": 0x81, "B": 0x82, "C": 0x83}
DATABASE = 'VERSION ""\nBS_:\nBU_: A B C\n'
for unit, address in UNITS.items():
    start = 32 if unit == "B" else 16  # a newer unit, with another layout
    DATABASE += f"BO_ {0x98FF1000 | address} Status_{unit}: 8 {unit}\n"
    DATABASE += f' SG_ Current : {start}|16@1+ (0.1,0) [0|1000] "A" Vector__XXX\n'
DATABASE += f'BO_ {0x98FF2081} Single: 8 A\n SG_ Level : 0|8@1+ (1,0) [0|250] "" Vector__XXX\n'
DATABASE += 'BA_DEF_ BO_ "VFrameFormat" ENUM "StandardCAN","ExtendedCAN","reserved","J1939PG";\n'
DATABASE += 'BA_DEF_ SG_ "SPN" INT 0 524287;\nBA_DEF_DEF_ "VFrameFormat" "J1939PG";\n'
DATABASE += "".join(f'BA_ "SPN" SG_ {0x98FF1000 | at} Current 520200;\n' for at in UNITS.values())
FRAMES = "18FF1081 FFFF0A00FFFFFFFF\n18FF1082 FFFFFFFFE803FFFF\n18FF2082 07FFFFFFFFFFFFFF"
FOREIGN = (None, "bad/config-fault")


@pytest.fixture
def database(tmp_path):
    (tmp_path / "charger.dbc").write_text(DATABASE)
    return tmp_path / "charger.dbc"


def bench_of(database, devices, keys=""):
    link = f"links: {{bus: {{driver: can, channel: can0, database: {database}{keys}}}}}\n"
    bench = Bench(link + "devices:\n" + "".join(f"  {device}\n" for device in devices))
    assert bench.problems == []
    bench.receive(FRAMES)
    return bench


def test_another_senders_message_is_bad_with_a_remedy(database):
    tags = ", ".join(f"{unit}: {{at: Status_{unit}.Current}}" for unit in UNITS)
    bench = bench_of(database, [f"charger: {{link: bus, source: 0x81, tags: {{{tags}}}}}"])
    assert bench.devices["charger"].now == {"A": (1.0, "good"), "B": FOREIGN, "C": FOREIGN}
    remedy = "found Status_B, the message of the sender 0x82, expected a separate device with source: 0x82"
    assert remedy in bench.device_warnings["charger"]
    assert any(f"tags.B.at: {remedy}" in warning for warning in bench.warnings)


def test_each_device_reads_its_own_message_by_name_and_by_spn(database):
    devices = [
        f"{unit}: {{link: bus, source: {UNITS[unit]},"
        f" tags: {{i: {{at: Status_{unit}.Current}}, s: {{at: 'spn:520200'}}}}}}"
        for unit in "AB"
    ]
    bench = bench_of(database, devices)
    assert bench.warnings == ()
    assert bench.devices["A"].now == {"i": (1.0, "good"), "s": (1.0, "good")}
    assert bench.devices["B"].now == {"i": (100.0, "good"), "s": (100.0, "good")}


def test_a_message_with_one_sender_fits_any_source(database):
    bench = bench_of(database, ["unit: {link: bus, source: 0x82, tags: {level: {at: Single.Level}}}"])
    assert (bench.warnings, bench.devices["unit"].now) == ((), {"level": (7, "good")})


def test_a_device_without_a_fixed_address_cannot_be_two_senders(database):
    tags = "a: {at: Status_A.Current}, b: {at: Status_B.Current}"
    bench = bench_of(database, [f"unit: {{link: bus, name: {{function: 141}}, tags: {{{tags}}}}}"])
    assert bench.devices["unit"].now == {"a": FOREIGN, "b": FOREIGN}


def test_a_written_message_may_name_any_sender(database):
    device = "unit: {link: bus, source: 0x81, tags: {wanted: {at: Status_B.Current, write: {}}}}"
    assert bench_of(database, [device], ", address: 0xF9").compiled.warnings == ()


def test_sniff_names_the_senders_own_message():
    traffic = Traffic(read_database(DATABASE.encode(), "charger.dbc", None), by_pgn=True)
    for identifier in (0x18FF1082, 0x0CFF1081, 0x18FF1084, 0x18FF2084):
        traffic.record([(identifier | EXTENDED, bytes(8), 0)])
    assert [row.name for row in traffic.rows.values()] == ["Status_B", "Status_A", "", "Single"]


@pytest.mark.parametrize(
    ("keys", "others"), [({"source": 0x81}, "the message of another sender, 0x82"), ({}, "not received")]
)
def test_find_tags_does_not_list_an_absent_unit_as_receiving(database, tmp_path, keys, others):
    link = {"driver": "can", "channel": "can0", "protocol": "j1939", "database": database.name}

    async def main():
        async with browsing(site_of(tmp_path, link, keys)) as browser:
            assert isinstance(browser, CanBrowser)
            browser._observe([(0x18FF1081 | EXTENDED, bytes(8), 0)])
            return [browser._message_node(browser._messages[f"Status_{unit}"]).detail for unit in "AB"]

    assert asyncio.run(main()) == ["PGN 65296, receiving", f"PGN 65296, {others}"]


def test_the_devices_that_an_import_proposes_pass_the_check(database, tmp_path):
    site = tmp_path / "site"
    said = CliRunner().invoke(cli, ["import", "dbc", str(database), "--out", str(site)]).stderr
    proposal = [line[2:] for line in said.splitlines() if line.startswith("  ")]
    assert "  B: {link: bus, use: B}  # source 0x82" in proposal
    (site / "gateway.yaml").write_text("\n".join(["version: 1", "gateway: {name: gw}", *proposal]))
    checked = CliRunner().invoke(cli, ["check", str(site)])
    assert (checked.exit_code, "3 devices" in checked.output) == (0, True), checked.output


def test_two_devices_with_one_source_are_named_by_it(tmp_path):
    device = "{link: bus, source: 0x80, tags: {speed: {at: EEC1.EngineSpeed}}}"
    links = "links: {bus: {driver: can, channel: can0}}"
    text = f"version: 1\ngateway: {{name: gw}}\n{links}\ndevices: {{a: {device}, b: {device}}}\n"
    (tmp_path / "gateway.yaml").write_text(text)
    assert "duplicate source 0x80 on link bus" in CliRunner().invoke(cli, ["check", str(tmp_path)]).output
