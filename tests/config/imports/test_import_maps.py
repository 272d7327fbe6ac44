"""`gateway import --into` for maps that are renamed, split, deleted or overridden by a device."""

import pytest

from gateway.cli.import_into import IntoOptions, SiteImport
from gateway.cli.importing import render_files
from gateway.config.draft import Draft, DraftDevice, DraftTag
from gateway.config.imports.record import Origin
from gateway.core.errors import ConfigError
from tests.config.imports.import_rig import ImportSite

DBC = "dbc a.dbc"
WATTS = """VERSION ""
BU_: BMS INV
BO_ 256 Pack: 8 BMS
 SG_ Power : 0|16@1+ (0.5,0) [0|0] "W" INV
 SG_ Temp : 16|8@1+ (1,-40) [0|0] "degC" INV
BO_ 257 Drive: 8 INV
 SG_ Speed : 0|16@1+ (1,0) [0|0] "rpm" BMS
"""
KILOWATTS = WATTS.replace('(0.5,0) [0|0] "W"', '(0.0005,0) [0|0] "kW"')


@pytest.fixture
def site(tmp_path):
    site = ImportSite(tmp_path)
    site.create(DBC, WATTS)
    (site.path / "gateway.yaml").write_text(
        "version: 1\ngateway: {name: g}\nlinks:\n  bus: {driver: can, interface: virtual, channel: x}\n"
        "devices:\n  b: {link: bus, use: BMS}\n"
    )
    return site


@pytest.mark.diagonal
@pytest.mark.parametrize("source", [KILOWATTS, KILOWATTS.replace("kW", "W")], ids=["unit", "factor"])
@pytest.mark.parametrize("option", ["--keep", "--accept"])
def test_a_factor_in_the_address_is_not_combined_with_the_users(site, source, option):
    site.edit("unit: W", "unit: kW, scale: 0.001", "maps/BMS.yaml")
    assert "? maps/BMS/Power:scale" in site.merge(DBC, source, code=78)
    site.merge(DBC, source, f"--yes {option} *")
    text = site.text("maps/BMS.yaml")
    assert ("scale" in text, "0.0005" in text) == (option == "--keep", option == "--accept")


@pytest.mark.diagonal
@pytest.mark.parametrize("key", ["scale: 0.001", "unit: W", 'at: "0x100:32|16@1+"'])
@pytest.mark.parametrize("option", ["--keep", "--accept"])
def test_a_devices_override_conflicts_with_a_change_of_its_map(site, key, option):
    site.edit("use: BMS", f"use: BMS, tags: {{Power: {{{key}}}, Temp: {{unit: K}}}}")
    assert "1 conflict" in site.merge(DBC, KILOWATTS, code=78)
    site.merge(DBC, KILOWATTS, f"--yes {option} b/Power")
    assert (key in site.text()) == (option == "--keep")
    assert "up to date" in site.merge(DBC, KILOWATTS)


def test_the_map_of_a_renamed_sender_is_still_updated(site):
    source = WATTS.replace("BMS", "Battery").replace("16|8", "24|8")
    assert "? maps/BMS:name" in site.merge(DBC, source, code=78)
    assert "still used by b" in site.merge(DBC, source, "--dry-run --accept *")
    site.merge(DBC, source, "--yes --keep *")
    assert site.addresses()["b/Temp"] == "0x100:24|8@1+"
    assert "up to date" in site.merge(DBC, source)


def test_a_deleted_map_is_not_added_again(site):
    (site.path / "maps/INV.yaml").unlink()
    for source in (WATTS, KILOWATTS):
        assert "= maps/INV  was removed here" in site.merge(DBC, source)
    assert not (site.path / "maps/INV.yaml").exists()


def import_ovens(site, *variables):
    """Import machines as from an OPC UA server: those with equal variables share a map."""
    draft = Draft("a server", links={"server": {"driver": "opcua", "url": "opc.tcp://127.0.0.1"}})
    for number, names in enumerate(variables):
        template = "Oven" if names == variables[0] else "Oven-2"
        tags = {name: DraftTag(name, {"at": f"/{name}"}) for name in names}
        draft.templates[template] = DraftDevice(template, {}, tags)
        keys = {"link": "server", "root": f"ns=2;i={number}", "use": template}
        draft.devices[f"oven{number}"] = DraftDevice(f"oven{number}", keys)
    options = IntoOptions(directory=site.path, is_confirmed=True, state=site.root / "state")
    SiteImport(options, Origin.of("opcua", "a", {}), "opcua").run(render_files(draft, driver="opcua"))


@pytest.mark.parametrize("variables", [("abc", "ab"), ("ab", "abc")])
def test_a_machine_that_gets_another_map_keeps_the_edits(site, variables):
    import_ovens(site, "ab", "ab")
    site.edit(" a: {", " heat: {uid: a, alarm: {high: 5}, ", "maps/Oven.yaml")
    import_ovens(site, *variables)
    for number, names in enumerate(variables):
        assert list(site.load().devices[f"oven{number}"].tags) == ["heat", *names[1:]]
    site.edit("high: 5", "high: 6", "maps/Oven-2.yaml")
    with pytest.raises(ConfigError, match="1 conflict"):
        import_ovens(site, "abc", "abc")


def test_a_devices_scale_follows_a_signal_that_only_moves(site):
    site.edit("use: BMS", "use: BMS, tags: {Temp: {scale: 2}}")
    site.merge(DBC, WATTS.replace("16|8", "24|8"), "--yes --accept *")
    assert "scale: 2" in site.text()


@pytest.mark.diagonal
@pytest.mark.parametrize("bits", ["0|16", "24|32"])
@pytest.mark.parametrize("factor", ["0.5,0", "0.25,0", "0.5,-10"])
@pytest.mark.parametrize("owner", ["maps/BMS", "b"])
def test_a_scale_conflicts_with_a_new_factor_wherever_the_signal_is(site, owner, factor, bits):
    if owner == "b":
        site.edit("use: BMS", "use: BMS, tags: {Power: {scale: 2}}")
    else:
        site.edit("unit: W", "unit: W, scale: 2", "maps/BMS.yaml")
    is_changed = factor != "0.5,0"
    source = WATTS.replace("0|16@1+ (0.5,0)", f"{bits}@1+ ({factor})")
    assert (f"? {owner}/Power:scale" in site.merge(DBC, source, code=78 if is_changed else 0)) == is_changed
    site.merge(DBC, source, "--yes --accept *")
    assert ("scale: 2" in site.text() + site.text("maps/BMS.yaml")) != is_changed
    assert site.addresses()["b/Power"] == f"0x100:{bits}@1+"
