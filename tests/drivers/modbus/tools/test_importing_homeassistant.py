"""Realistic Home Assistant configurations: packages, secrets, includes and aliases."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from drivers.modbus.tools.importing.homeassistant import read
from gateway.cli.importing import render_files, validate_files
from gateway.config.draft import Draft
from gateway.core.errors import ConfigError


@pytest.fixture
def home(tmp_path: Path) -> Path:
    """A configuration in several files."""
    files = {
        "configuration.yaml": "homeassistant:\n  packages: !include_dir_named packages\n"
        "automation: !include nowhere.yaml\nmodbus: !include_dir_merge_list hubs\n",
        "secrets.yaml": "ip: 192.0.2.9\nunit: 7\n",
        "packages/solar.yaml": "x: &common {slave: !secret unit, scan_interval: 30}\nmodbus:\n"
        "  - name: solar\n    host: !secret ip\n    sensors:\n"
        "      - {<<: *common, name: Power, address: 0x10, data_type: int32}\n"
        "      - {<<: [*common], name: Slow, address: 20, scan_interval: 600}\n",
        "hubs/bus.yaml": "- name: bus\n  host: 192.0.2.8\n  sensors: !include ../sensors.yaml\n",
        "sensors.yaml": "- {name: Level, slave: 3, address: 5}\n"
        "- {name: Lost, slave: !secret nope, address: 6}\n",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    return tmp_path


def draft_of(path: Path) -> Draft:
    return read(path.read_bytes(), str(path))


def tags_of(text: str) -> dict[str, dict[str, Any]]:
    draft = read(text.encode(), "x.yaml")
    return {name: tag.keys for device in draft.devices.values() for name, tag in device.tags.items()}


def remarks_of(draft: Draft, config_dir: Path) -> list[str]:
    return [str(remark).replace(f"{config_dir}/", "") for remark in draft.remarks]


def test_packages_includes_secrets_and_merge_keys_are_followed(home: Path) -> None:
    draft = draft_of(home / "configuration.yaml")

    assert {device.keys["unit"]: set(device.tags) for device in draft.devices.values()} == {
        7: {"Power", "Slow"},
        3: {"Level"},
    }
    assert draft.links["solar"]["host"] == "192.0.2.9:502"
    solar = draft.devices["solar-7"].tags
    assert (solar["Power"].keys["scan"], solar["Slow"].keys["scan"]) == ("every-30s", "every-10m")
    assert remarks_of(draft, home) == [
        "sensors.yaml:2:3: 'Lost' is skipped: its slave is unknown",
        "sensors.yaml:2:16: 'Lost': slave is '!secret nope', expected a number",
        (
            "sensors.yaml:2:23: secret 'nope' not found in any secrets.yaml in the file's directory or "
            "its parents"
        ),
    ]


def test_single_package_finds_secrets_in_a_parent_directory(home: Path) -> None:
    assert set(draft_of(home / "packages/solar.yaml").devices) == {"solar-7"}


def test_file_without_a_hub_reports_which_file_to_import(home: Path) -> None:
    assert (
        "'Level' is skipped: its hub is defined in the file with 'modbus:'"
        in remarks_of(draft_of(home / "sensors.yaml"), home)[0]
    )
    assert remarks_of(draft_of(home / "secrets.yaml"), home) == [
        "secrets.yaml:1:1: found no 'modbus:' in this file or its packages: import the file that contains it"
    ]


def test_nothing_outside_of_the_configuration_is_read(
    home: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    other = tmp_path_factory.mktemp("other") / "hub.yaml"
    other.write_text("- {host: h, sensors: [{name: a, address: 1}]}")
    (home / "configuration.yaml").write_text(f"modbus: !include {other}\n")

    draft = draft_of(home / "configuration.yaml")

    assert not draft.tag_count
    assert f"is not read: it is outside {home}" in str(draft.remarks[0])


def test_circular_includes_are_rejected(home: Path) -> None:
    (home / "configuration.yaml").write_text("modbus: !include a.yaml\n")
    (home / "a.yaml").write_text("- !include a.yaml\n")

    with pytest.raises(ConfigError, match="which includes itself"):
        draft_of(home / "configuration.yaml")


@pytest.mark.integration
def test_exponential_alias_expansion_is_rejected() -> None:
    lines = ["a0: &a0 [x, x, x, x, x, x, x, x, x, x]"]
    lines += [f"a{level}: &a{level} [{', '.join([f'*a{level - 1}'] * 10)}]" for level in range(1, 9)]

    with pytest.raises(ConfigError, match="found aliases that expand to more than"):
        read("\n".join([*lines, "modbus: *a8"]).encode(), "x.yaml")


def test_more_than_200_aliases_are_read() -> None:
    first = "modbus:\n  - host: h\n    sensors:\n    - {name: a, address: 300, scan_interval: &slow 600}\n"
    others = (f"    - {{name: t{at}, address: {at}, scan_interval: *slow}}\n" for at in range(250))
    text = first + "".join(others)

    assert {keys["scan"] for keys in tags_of(text).values()} == {"every-10m"}
    assert len(tags_of(text)) == 251


def test_hub_delay_and_string_byte_swap() -> None:
    sensor = "{name: a, address: 1, data_type: string, count: 4, swap: byte}"
    text = f"modbus: [{{host: h, delay: 2, sensors: [{sensor}]}}]"
    draft = read(text.encode(), "x.yaml")

    assert draft.links["modbus"]["pause_after_connect"] == "2s"
    assert tags_of(text)["a"] | {"order": {"byte": "little"}, "length": 8} == tags_of(text)["a"]
    assert validate_files(render_files(draft, driver="modbus")) == []


def test_climate_with_target_scale_modes_and_switch() -> None:
    text = (
        "modbus: [{host: h, climates: [{name: AC, address: 1, scale: 0.1, target_temp_register: 2, "
        "target_temp_scale: 0.5, hvac_onoff_register: 5, hvac_on_value: 7, hvac_off_value: 8, "
        "hvac_mode_register: {address: 9, values: {state_off: 0, state_heat: [1, 2]}}}]}]"
    )

    tags = tags_of(text)

    assert (tags["ac-temperature"]["scale"], tags["ac-target"]["scale"]) == (0.1, 0.5)
    assert tags["ac-on"]["enum"] == {7: "on", 8: "off"}
    assert tags["ac-mode"]["enum"] == {0: "state_off", 1: "state_heat", 2: "state_heat"}


@pytest.mark.parametrize("key", ["min_value: 0", "max_value: 9", "zero_suppress: 1", "scan_interval: 0"])
def test_unsupported_keys_are_reported(key: str) -> None:
    draft = read(
        f"modbus: [{{host: h, sensors: [{{name: a, slave: 1, address: 1, {key}}}]}}]".encode(), "x.yaml"
    )

    assert draft.tag_count == 1
    assert "is not imported" in str(draft.remarks[0])
    assert key.partition(":")[0] in str(draft.remarks[0])


def test_alias_without_anchor_is_rejected_with_its_position() -> None:
    with pytest.raises(ConfigError, match=r"x.yaml:1:9: found the alias '\*a'"):
        read(b"modbus: *a", "x.yaml")
