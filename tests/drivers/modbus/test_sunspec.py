"""SunSpec discovery: the driver reads with the discovered map what pysunspec2 reads."""

import asyncio
import re
import struct
import sys
from functools import cache

import pytest
from click.testing import CliRunner

from drivers.modbus.browse.ranges import Cause, Failure
from drivers.modbus.sunspec.chain import MODELS_MAX
from drivers.modbus.sunspec.definitions import load_definitions
from drivers.modbus.sunspec.discovery import CONTROLS, discover
from gateway.cli.importing import import_command
from gateway.config.draft import flow
from gateway.config.load import load
from gateway.core.errors import ConfigError, LinkError
from gateway.pipeline.plan.kinds import kinds
from tests.drivers.modbus.rig import Plc, driven
from tests.drivers.modbus.sunspec_devices import chain, inverter, model, reference_values, serve
from tests.support.declared_limits import reaches
from tests.support.outside_data import SHARED
from tests.support.seeds import sample
from tests.support.virtual_time import run

ALL = range(0xFFFF)
CORPUS = SHARED / "corpora/sunspec"
definitions = cache(load_definitions)


def discovered(words, *, base=40000, accepts=125, cause=Cause.ADDRESS, **options):
    """Return the template and the remarks for a device with these registers."""

    async def read(start, count):
        if not base <= start <= base + len(words) - count or count > accepts:
            return Failure(cause, "no such register")
        return struct.pack(f">{count}H", *words[start - base : start - base + count])

    draft = run(discover(read, definitions(), source="x", **options))
    return *draft.templates.values(), "\n".join(remark.text for remark in draft.remarks)


def polled(words, keys):
    """Return the value and quality of each tag of a device with these settings."""
    plc = Plc()
    plc.registers[1] = dict(enumerate(words, 40000))
    site = "links: {plc: {driver: modbus, host: 127.0.0.1}}\ndevices: "
    rig = driven(
        site + flow({"d": {"link": "plc", "unit": 1, **keys}}), lambda _: asyncio.sleep(0.9), plc=plc
    )
    return {name.removeprefix("d/"): reading for name, reading in rig.shown.points.items()}


def keys_of(template):
    return {**template.keys, "tags": {name: tag.keys for name, tag in template.tags.items()}}


def compare(words, **options):
    template, remarks = discovered(words, models=ALL, writable=ALL, **options)
    assert "the chain skips" not in remarks
    points, expected = polled(words, keys_of(template)), reference_values(words)
    for name, tag in template.tags.items():
        value = expected.pop(int(tag.keys["at"][3:]))
        assert points[name] == (
            (None, "bad/invalid") if value in (None, "") else (pytest.approx(value), "good")
        ), name
    assert not expected, remarks
    return points


def test_inverters_strings_meters_and_batteries_agree_with_pysunspec2():
    models = map(model, (103, 113, 203, 203, 403, 701, 704, 707, 802, 804))
    points = compare(chain(*models, model(160, repeats=12)))
    names = "power voltage-l1-l2 inverter2-power meter2-energy-imported-l3 combiner-string-2-dc-current"
    assert {*names.split(), "battery-state-of-charge", "mppt-module-12-dc-power"} <= points.keys()


@pytest.mark.integration
@pytest.mark.parametrize(
    "number", sample(sorted(number for number in definitions() if number < 1000), every=5)
)
def test_every_standard_model_agrees_with_pysunspec2(number):
    compare(chain(model(number)))


def dump(name):
    return [int(word, 16) for word in re.sub("#.*", "", (CORPUS / f"{name}.txt").read_text()).split()]


@pytest.mark.integration
@pytest.mark.outside_data(CORPUS)
@pytest.mark.parametrize(
    ("name", "power"),
    [
        ("fimer-pvs", 141380),
        ("sma-sunny-boy-day", 3680),
        ("sma-sunny-boy-night", None),
        ("der-emulator", 9800),
    ],
)
def test_register_dumps(name, power):
    words = dump(name)
    points = compare(words)
    assert points["power"][0] == power
    assert "unit" not in discovered(words)[0].tags["power-factor"].keys
    for keys in ({}, {"shift": 115}, {"use": "solaredge-inverter"}):
        shipped = polled(words, {"use": "sunspec-inverter", **keys})
        assert shipped.pop("power-factor")[0] is None
        del shipped["model-id"]
        assert all(value is None or value == points[tag][0] for tag, (value, _) in shipped.items())


def test_moved_models_have_no_good_values():
    template, _ = discovered(chain(model(103), model(160)))
    points = polled(chain(model(113), model(160)), keys_of(template))
    assert points["manufacturer"] == ("Acme", "good")
    moved = [name for name, tag in template.tags.items() if not tag.comment.startswith("1 ")]
    assert {points[name] for name in moved} == {(None, "bad/config-fault")}


def test_only_the_requested_models_are_writable():
    def writable(**options):
        template, _ = discovered(chain(model(103), model(123), model(129), model(704)), models=ALL, **options)
        return {tag.comment for tag in template.tags.values() if "write" in tag.keys}

    assert not writable()
    controls = writable(writable=CONTROLS)
    assert {comment.split()[0] for comment in controls} == {"123", "704"}
    assert "704 PF" not in controls


@pytest.mark.parametrize(
    ("raw", "factor", "unit"), [(-998, -3, None), (9980, -2, "%"), (50, -2, "%"), (20123, -3, "%")]
)
def test_the_unit_of_a_power_factor(raw, factor, unit):
    template, remarks = discovered(chain(model(103, PF=raw, PF_SF=factor)))
    assert template.tags["power-factor"].keys.get("unit") == unit
    assert ("ratio" in remarks) == (unit is None)


@pytest.mark.parametrize("base", [0, 50000])
def test_other_bases_of_a_device_that_ignores_unknown_addresses(base):
    template, _ = discovered(chain(model(103)), base=base, cause=Cause.TIMEOUT)
    assert template.tags["power"].keys["at"] == f"hr:{base + 84}"


def test_a_device_that_accepts_only_short_requests():
    words = chain(model(701))
    assert discovered(words, accepts=40)[0].keys["max_registers"] <= 40
    compare(words, accepts=40)


def test_irregular_chains_are_reported():
    short_common = [1, 65, *model(1)[2:-1]]
    words = chain(short_common, [103, 3, 0, 0, 0], [101, 51, *[0] * 51], [65000, 0], model(120), model(203))
    template, remarks = discovered(words[:-2])
    assert {"common2-manufacturer", "meter-power"} <= template.tags.keys()
    assert "power" not in template.tags
    for text in ("without an end marker", "found length 3", "length 51, expected 50", ": 65000", ": 120"):
        assert text in remarks


@pytest.mark.parametrize("length", [0, 48, 49, 51, 52, 157])
def test_a_wrong_length_does_not_hide_the_later_models(length):
    template, remarks = discovered(chain([103, length, *model(103)[2:]], model(203)))
    expected, _ = discovered(chain(model(103), model(203)))
    assert template.tags["meter-power"].keys == expected.tags["meter-power"].keys
    assert "power" not in template.tags
    assert f"has the wrong length {length}" in remarks


@pytest.mark.parametrize(
    "words",
    [[120, 1, 0, 0xFFFF, 0], [126, 1, 0, 0xFFFF, 0], [705, 1, 0, 0xFFFF, 0], [64900, 0, 0xFFFF, 0xFFFF]],
)
def test_a_wrong_length_that_leads_to_a_false_end_marker_is_reported(words):
    assert "models may be missing" in discovered(chain(words, model(203)))[1]


@pytest.mark.parametrize(
    "words",
    [
        [64900, 1, 7, 0xFFFF, 0, 7],  # too short, and its data looks like the end marker
        [160, 28, *model(160)[2:30], 0xFFFF, 0, *model(160)[32:]],  # one module instead of two
        [64900, 1 + len(model(203)), 7],  # too long by exactly the next model
    ],
)
@pytest.mark.parametrize("accepts", [125, 40])
def test_a_model_that_a_possible_length_hides_is_reported(words, accepts):
    address = 40000 + len(chain(words)) - 2
    _, remarks = discovered(chain(words, model(203)), accepts=accepts)
    assert f"the chain skips what appears to be model 203 at hr:{address}" in remarks


@pytest.mark.parametrize("cause", [Cause.ADDRESS, Cause.TIMEOUT])
@pytest.mark.parametrize("rest", [[], [0] * 600, [0xFFFF] * 600, [103, 50, *range(600)]])
def test_the_registers_after_a_correct_chain_give_no_remark(cause, rest):
    assert "chain" not in discovered([*chain(model(103), model(160)), *rest], cause=cause)[1]


def test_the_lengths_of_standard_models_are_accepted():
    words = chain(*(model(number) for number in definitions() if number < 1000))
    assert "length" not in discovered(words, models=())[1]


def test_other_data_in_place_of_the_end_marker_ends_the_chain():
    template, remarks = discovered(chain(model(103), [64999, 60000]))
    assert "power" in template.tags
    assert "without an end marker" in remarks


@reaches("drivers.modbus.sunspec.chain.MODELS_MAX", "drivers.modbus.sunspec.discovery.TAGS_MAX")
def test_failures_give_no_partial_map():
    for words, text in (
        ([1, 2, 3], "no SunSpec marker .hr:40000: other data"),
        (chain([103, 60000]), "length 60000"),
        (chain(*[[65000, 0]] * MODELS_MAX), "more than 256 models"),
        (chain(model(160, repeats=500)), "more than 5,000 points"),
    ):
        with pytest.raises(ConfigError, match=text):
            discovered(words)
    for words, text in (([], "check the unit ID"), (inverter()[:100], "hr:40137")):
        with pytest.raises(LinkError, match=text):
            discovered(words, cause=Cause.TIMEOUT)


def test_the_missing_extra_is_named(monkeypatch):
    monkeypatch.setitem(sys.modules, "sunspec2", None)
    with pytest.raises(ConfigError, match=r"edge-gateway\[sunspec\]"):
        load_definitions()


@pytest.mark.interop
def test_the_command_writes_a_site_and_adds_to_it(tmp_path):
    def command(port, *options):
        arguments = ["sunspec", f"127.0.0.1:{port}", *map(str, options)]
        result = CliRunner().invoke(import_command(), arguments, catch_exceptions=False)
        assert result.exit_code == 0, result.output
        assert "manual correction" not in result.output

    into = ("--into", tmp_path, "--state", tmp_path / "state", "--yes")
    with serve(inverter('A: "b"\n${c} #')) as first, serve(inverter()) as second:
        command(first, "--out", tmp_path)
        command(second, "--device-name", "roof", "--unit-id", 1, "--writable-models", "123", *into)
        command(first, "--models", "all", "--as", f"127.0.0.1_{first}", *into)
        with pytest.raises(ConfigError, match="found 'all' in --writable-models"):
            command(first, "--writable-models", "all")
    devices = load(tmp_path / "gateway.yaml", kinds()).devices
    assert devices["roof"].tags["controls-power-limit"].model.write is not None
    assert devices["a-b-c-sun-5"].tags["controls-power-limit"].model.write is None
