"""A dry run of a configuration that is not on disk yet: its errors, and what a reload would restart."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from gateway.pipeline.plan.trial.config_dry_run import ConfigDryRunResult, Effect
from gateway.pipeline.plan.trial.trial_apart import dry_run_in_subprocess

SITE = """\
version: 1
gateway: {name: gw1}
links:
  a: {driver: modbus, host: 10.0.0.1}
  b: {driver: modbus, host: 10.0.0.2}
uplinks: {broker: {kind: mqtt, url: "mqtt://b"}}
include: devices/*.yaml
"""
OVEN = 'devices: {oven: {link: a, unit: 1, tags: {t: {at: "hr:0", type: uint16}}}}\n'


@pytest.fixture
def home(tmp_path: Path) -> Path:
    (tmp_path / "devices").mkdir()
    (tmp_path / "gateway.yaml").write_text(SITE)
    (tmp_path / "devices" / "oven.yaml").write_text(OVEN)
    return tmp_path


def dry_run(config_dir: Path, **files: str | None) -> ConfigDryRunResult:
    instead = {
        config_dir / name.replace("__", "/").replace("_yaml", ".yaml"): None
        if text is None
        else text.encode()
        for name, text in files.items()
    }
    return asyncio.run(dry_run_in_subprocess(config_dir, instead, state=config_dir / "state")).relative_to(
        config_dir
    )


@pytest.mark.integration
def test_dry_run_reports_what_a_reload_would_interrupt(home: Path) -> None:
    same = dry_run(home, gateway_yaml=SITE + "# a comment\n").effect
    assert same == Effect()
    other = SITE.replace("10.0.0.1", "10.0.0.9").replace("mqtt://b", "mqtt://c").replace("  b:", "  c:")
    assert dry_run(home, gateway_yaml=other).effect == Effect(
        restarts=("link a", "uplink broker"), begins=("link c",), ends=("link b",)
    )


@pytest.mark.integration
def test_added_and_removed_files_are_taken_into_account(home: Path) -> None:
    new = OVEN.replace("oven", "press").replace("link: a", "link: b")
    effect = dry_run(home, devices__press_yaml=new, devices__oven_yaml=None).effect
    assert effect == Effect(restarts=("link a", "link b"), tags_new=1, tags_gone=1)
    assert not (home / "devices" / "press.yaml").exists()


@pytest.mark.integration
def test_errors_use_paths_relative_to_the_configuration(home: Path) -> None:
    (error,) = dry_run(home, devices__oven_yaml=OVEN.replace("unit: 1", "unit: x")).errors
    assert error.startswith("devices/oven.yaml:1:33: found 'x', expected")
    (error,) = dry_run(home, gateway_yaml=None).errors
    assert "gateway.yaml" in error
