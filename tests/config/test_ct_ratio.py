"""A device's `ct_ratio` multiplies what the meter measures behind its transformers, and nothing else."""

from __future__ import annotations

import json

import pytest
import yaml
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.config.load import load
from gateway.config.mapfiles.maps import installed_maps
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.kinds import kinds

MAPS = installed_maps()[0] / "modbus"
SECONDARY = {"defaults": {"primary": False}}


def tags_of(folder, **keys):
    device = {"host": "127.0.0.1", "unit": 1, "ct_ratio": 40} | keys
    site = {"version": 1, "gateway": {"name": "gw"}, "devices": {"feed": device}}
    (folder / "gateway.yaml").write_text(json.dumps(site))
    return {name: tag.model for name, tag in load(folder, kinds()).devices["feed"].tags.items()}


@pytest.mark.parametrize(
    ("keys", "scale", "expr"),
    [
        ({"unit": "A"}, "raw * 40", None),
        ({"unit": "kvarh", "scale": 0.01}, "raw * 0.4", None),
        ({"unit": "kW", "scale": -1}, "raw * -40", None),
        ({"convert": {"from": "W", "to": "kW"}}, "raw * 40", None),
        ({"unit": "W", "expr": "abs(value & 0xFF) / 1e3"}, "None", "(abs(value & 0xFF) / 1e3) * 40"),
        ({"unit": "A", "scale": {"factor": 2, "offset": 1}}, "raw * 2 + 1", "(value) * 40"),
        *(({"unit": unit}, "raw * 40", None) for unit in ("KW", "KWH", "KVA", "Amps", "mwh", "kW h")),
        ({"unit": "KW", "scale": 0.1, "primary": False}, "raw * 4", None),
        ({"unit": "kVARh", "scale": 0.1}, "raw * 4", None),
        ({"unit": "KW", "write": {}}, "None", None),
        ({"unit": "Volts"}, "None", None),
        ({"unit": "V"}, "None", None),
        ({"unit": "Ah"}, "None", None),
        ({"unit": "A", "write": {}}, "None", None),
        ({"unit": "A", "write_defaults": {}}, "None", None),
        ({"unit": "kWh", "primary": True}, "None", None),
        ({"unit": "kWh", "meter": {"medium": "heat"}}, "None", None),
    ],
)
def test_only_measured_currents_powers_and_energies_are_multiplied(tmp_path, keys, scale, expr):
    written = {
        "it": {"at": "hr:0", "type": "uint16", **keys},
        "power": {"at": "hr:1", "type": "uint16", "unit": "W", "range": [0, 5]},
        "twice": {"expr": "2 * power", "unit": "W"},
    }
    tags = tags_of(tmp_path, tags=written)
    assert (str(tags["it"].scale), tags["it"].expr) == (scale, expr)
    assert (tags["twice"].expr, tags["twice"].scale, tags["power"].range) == ("2 * power", None, (0, 5))


@pytest.mark.parametrize("keys", [SECONDARY, {"secondary": True}])
def test_the_range_of_a_map_is_multiplied(tmp_path, keys):
    plain, multiplied = (
        tags_of(tmp_path, use="nibe-s-series", ct_ratio=ratio, **keys)["power"] for ratio in (1, 40)
    )
    assert (plain.range, multiplied.range) == ((0, 100_000), (0, 4_000_000))


@pytest.mark.parametrize("use", ["chint-dtsu666", "chint-dtsu666-full", "chint-dtsu666-401e"])
def test_a_map_with_secondary_values_accepts_a_ratio(tmp_path, use):
    tags = tags_of(tmp_path, use=use)
    assert str(tags["current-l1"].scale) == "raw * 0.04"
    assert use == "chint-dtsu666" or str(tags["energy-import"].scale) == "raw * 40"


@pytest.mark.slow
def test_every_other_built_in_map_rejects_a_ratio(tmp_path):
    others = [path.stem for path in MAPS.glob("*.yaml") if not path.stem.startswith("chint-dtsu666")]
    assert others
    for use in others:
        with pytest.raises(ConfigError, match="set the ratio in the meter"):
            tags_of(tmp_path, use=use)


def test_a_map_of_the_site_accepts_a_ratio_unless_it_says_primary(tmp_path):
    (tmp_path / "maps").mkdir()
    (tmp_path / "maps/ours.yaml").write_text((MAPS / "eastron-sdm120.yaml").read_text())
    (tmp_path / "maps/scaled.yaml").write_text((MAPS / "acrel-adl400.yaml").read_text())
    assert str(tags_of(tmp_path, use="ours")["power"].scale) == "raw * 40"
    with pytest.raises(ConfigError, match="set the ratio in the meter"):
        tags_of(tmp_path, use="scaled")


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"use": "acrel-adl400"}, "set the ratio in the meter"),
        ({"use": "schneider-pm5000", "tags": {"power": {"at": "hr:0"}}}, "set the ratio in the meter"),
        (
            {"use": "eastron-sdm120", "tags": {"power": {"scale": 40}}, **SECONDARY},
            "`scale: 40` in tag power",
        ),
        (
            {"use": "eastron-sdm120", "tags": {"power": {"expr": "value + prev"}}, **SECONDARY},
            "uses other values",
        ),
        ({"use": "eastron-sdm120", "ct_ratio": 0}, "than 0|above 0"),
        ({"use": "eastron-sdm120", "ct_ratio": "200/5"}, "200/5"),
    ],
)
def test_a_ratio_that_would_apply_twice_or_is_no_number_is_rejected(tmp_path, keys, message):
    with pytest.raises(ConfigError, match=message):
        tags_of(tmp_path, **keys)


def test_an_imported_list_has_standard_spellings_so_its_scaled_tags_are_multiplied(tmp_path):
    units = {"A": "A", "KW": "kW", "KWH": "kWh", "KVA": "kVA", "Amps": "A", "mW": "mW"}
    rows = [f"t{n},{40001 + n},uint16,0.1,{unit}" for n, unit in enumerate(units)]
    (tmp_path / "list.csv").write_text("\n".join(["name,address,type,scale,unit", *rows]))
    result = CliRunner().invoke(cli, ["import", "csv", str(tmp_path / "list.csv")])
    device = yaml.safe_load(result.stdout)["template"]
    tags = tags_of(tmp_path, tags=device["tags"]).values()
    assert [(tag.unit, str(tag.scale)) for tag in tags] == [(unit, "raw * 4") for unit in units.values()]
