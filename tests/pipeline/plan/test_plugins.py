"""A missing or broken driver is reported with its package and the reason; everything else runs."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from drivers.kinds import SHIPPED_DRIVERS
from gateway.config.kinds import DriverModels
from gateway.config.load import ConfigErrors, check, load
from gateway.config.models import Device, Link
from gateway.config.tag import Tag
from gateway.core.plugin import DriverPlugin
from gateway.core.point import ValueType
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.document_kinds import DocumentKinds
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.plugins import driver_names, plugin_errors
from tests.support.plugins import install_drivers

ROOT = Path(__file__).parents[3]
SITE = """
version: 1
gateway: {name: gw1}
links:
  line: {driver: modbus, host: "127.0.0.1:1"}
  other: {driver: %s, host: "127.0.0.1:2"}
  scada: {driver: modbus, role: server, listen: "127.0.0.1:0"}
uplinks: {broker: {kind: mqtt, url: "mqtt://127.0.0.1:3"}}
devices:
  pump: {link: line, unit: 1, defaults: {type: int16, write: {}}, tags: {speed: {at: "hr:0"}}}
  rtu: {link: other, remote: 10, tags: {level: {at: "ai:0"}}}
  sum:
    tags:
      both: {expr: "pump/speed + rtu/level"}
      twice: {expr: both * 2}
      all: {expr: "sum(*/level)"}
      times: {expr: "rtu/level*2"}
      alone: {expr: "pump/speed * 1"}
publish: [{uplink: broker, match: "rtu/*", topic: "rtu/{tag}"}]
bridge: [{from: rtu/level, to: pump/speed}]
"""


class Reading(Tag):
    def value_type(self) -> ValueType:
        return ValueType.FLOAT


class NoClient(DriverPlugin):
    contract = 1

    def models(self) -> DriverModels:
        return DriverModels(link=Link, device=Device, tag=Reading)


class Old(NoClient):
    contract = 0


class Crashing(NoClient):
    def client(self) -> None:
        raise OSError("libfoo.so.3 is not there")


class Failing(NoClient):
    def client(self) -> object:
        return lambda link, devices, scans: devices[0].nothing


class Empty(NoClient):
    def client(self) -> object:
        return lambda link, devices, scans: 5


class Untyped(Empty):
    def models(self) -> object:
        return msgspec.structs.replace(super().models(), tag=Tag)


FAILING, EMPTY, UNTYPED = Failing(), Empty(), Untyped()
NO_CLIENT, OLD, CRASHING, NO_PLUGIN = NoClient(), Old(), Crashing(), 5


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("NO_CLIENT", "has no client()"),
        ("UNTYPED", "has no value_type() in its tag model Tag"),
        ("OLD", "is for version 0 of the driver contract, expected 1: install a version that is compatible"),
        ("CRASHING", "failed to load: OSError: libfoo.so.3 is not there"),
        ("NO_PLUGIN", "has int as its plugin, expected a DriverPlugin"),
        ("NOWHERE", "failed to load: AttributeError"),
    ],
)
def test_a_broken_package_is_reported_and_the_other_links_run(tmp_path: Path, name: str, reason: str) -> None:
    (tmp_path / "gateway.yaml").write_text(SITE % "foo")
    with install_drivers(foo=f"{__name__}:{name}"):
        report = check(tmp_path, kinds())
        (problem,) = plugin_errors()
    assert report.errors == ()
    assert report.site is not None
    assert (list(report.site.links), [*report.site.devices][:1]) == (["line", "scada"], ["pump"])
    assert list(report.site.devices["sum"].tags) == ["alone"], "a sum without a part of it would be a lie"
    line, *_ = report.left_out
    assert "gateway.yaml:6:19: found driver 'foo', which cannot be used: package of " in line
    assert reason in line
    assert problem.startswith("driver foo cannot be used: package of ")
    assert reason in problem


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("FAILING", "failed: AttributeError: "),
        ("EMPTY", "returned int, which does not fully implement CompiledLink"),
    ],
)
def test_a_package_that_cannot_plan_its_link_is_reported(tmp_path: Path, name: str, reason: str) -> None:
    text = "version: 1\ngateway: {name: gw1}\nlinks: {other: {driver: foo}}\n"
    (tmp_path / "gateway.yaml").write_text(text + "devices: {rtu: {link: other, tags: {level: {}}}}\n")
    with install_drivers(foo=f"{__name__}:{name}"), pytest.raises(ConfigErrors) as caught:
        compile_site(load(tmp_path, kinds()))
    (error,) = caught.value.errors
    assert "gateway.yaml:3:25: found driver 'foo': package of " in error
    assert reason in error


def test_a_package_cannot_override_a_built_in_driver() -> None:
    with install_drivers(modbus=f"{__name__}:NO_CLIENT"):
        assert "modbus" in kinds().drivers
        (problem,) = plugin_errors()
    assert problem.endswith("is ignored: the gateway has a built-in driver modbus")


def test_built_in_drivers_and_document_types_are_available() -> None:
    assert set(SHIPPED_DRIVERS) == set(kinds().drivers)
    assert set(driver_names()) >= set(SHIPPED_DRIVERS)
    assert set(DocumentKinds()) == {"json", "hl7v2", "fhir", "dicom"}
    assert all(DocumentKinds()[name] is not None for name in DocumentKinds())


@pytest.mark.integration
def test_a_gateway_without_the_folder_of_a_driver_runs_the_others(tmp_path: Path) -> None:
    for folder in ("gateway", "drivers"):
        shutil.copytree(
            ROOT / folder, tmp_path / folder, ignore=shutil.ignore_patterns("__pycache__", "dnp3")
        )
    (tmp_path / "gateway.yaml").write_text(SITE % "dnp3")
    done = subprocess.run(
        [sys.executable, "-P", "-c", "from gateway.cli.main import main; main()", "check", str(tmp_path)],
        env={**os.environ, "PYTHONPATH": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert "driver dnp3 is missing: there is no directory drivers/dnp3" in done.stdout
    assert "this link and its devices are skipped" in done.stdout
