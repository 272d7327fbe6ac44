"""Converting a Debian package or wheels into a folder that can be packed."""

from __future__ import annotations

import platform
import shutil
import subprocess
from pathlib import Path

import pytest

from gateway.fleet.content.tree import scan_tree
from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import Needs
from gateway.fleet.releases import building
from gateway.fleet.releases.building import describe_driver, describe_release
from tests.fleet.releases.packages import SERIES, write_release, write_wheel
from tests.support.declared_limits import reaches

CONTROL = (
    "Package: edge-gateway\nVersion: 2\nArchitecture: all\nMaintainer: M <m@localhost>\nDescription: d\n"
)
needs_dpkg = pytest.mark.skipif(shutil.which("dpkg-deb") is None, reason="dpkg-deb is missing")


@pytest.mark.integration
@needs_dpkg
def test_a_package_gives_the_tree_that_it_installs(tmp_path: Path) -> None:
    stage = tmp_path / "stage"
    modules = stage / f"opt/edge-gateway/lib/python{SERIES}/site-packages"
    write_release(modules, "2.0~rc1", formats={"log": (1, 2)})
    (stage / "DEBIAN").mkdir()
    (stage / "DEBIAN").chmod(0o755)
    (stage / "DEBIAN/control").write_text(CONTROL)
    subprocess.run(["dpkg-deb", "--build", stage, tmp_path / "a b.deb"], check=True, capture_output=True)
    folder, *description = describe_release(tmp_path / "a b.deb", tmp_path / "work")
    assert description == ["2.0~rc1", Needs(machine=platform.machine(), python=SERIES), {"log": (1, 2)}]
    assert scan_tree(folder) == scan_tree(modules)


@pytest.mark.integration
@needs_dpkg
def test_invalid_release_is_rejected_with_a_reason(tmp_path: Path) -> None:
    (tmp_path / "x.deb").write_text("no package")
    for path, message in (("x.deb", "cannot unpack"), ("y.deb", "no such file"), (".", "script/package")):
        with pytest.raises(FleetError, match=message):
            describe_release(tmp_path / path, tmp_path / "work")


def test_wheels_are_laid_out_as_pip_would_and_compiled(tmp_path: Path) -> None:
    write_wheel(
        tmp_path / "alib-9.1-cp311-cp311-manylinux_2_17_aarch64.manylinux2014_aarch64.whl",
        {"alib-9.1.data/platlib/alib.py": "", "alib-9.1.data/scripts/tool": ""},
    )
    plugin = {"hwmon/__init__.py": "", "hwmon-1.0.dist-info/entry_points.txt": "[edge_gateway.drivers]\n"}
    write_wheel(tmp_path / "hwmon-1.0-py3-none-any.whl", plugin)
    folder, version, needs, _ = describe_driver(tmp_path, tmp_path / "one")
    assert (version, needs) == ("1.0", Needs(machine="aarch64", python="3.11"))
    paths = [entry.path for entry in scan_tree(folder).entries]
    assert {path for path in paths if not path.endswith(".pyc")} == {"alib.py", *plugin}
    assert sum(path.endswith(".pyc") for path in paths) == 2
    assert scan_tree(describe_driver(tmp_path, tmp_path / "two")[0]) == scan_tree(folder)


@reaches("gateway.fleet.releases.building.DRIVER_BYTES_MAX")
@pytest.mark.parametrize(
    ("wheels", "words"),
    [
        ({}, "found no wheel"),
        ({"hwmon.zip": {}}, "expected the name of a wheel"),
        ({"a-1-cp311-cp311-win_amd64.whl": {}}, "for win_amd64"),
        ({"a-1-cp311-abi3-musllinux_1_2_x86_64.whl": {}}, "Linux with glibc"),
        ({"a-1-py3-none-any.whl": {"../x.py": ""}}, "only paths inside"),
        ({"a-1-py3-none-any.whl": {"x.py": "#" * 2000}}, "expected at most"),
        (
            {"a-1-py3-none-any.whl": {"x.py": "1"}, "b-1-py3-none-any.whl": {"x.py": "2"}},
            "x.py conflicts with",
        ),
        ({"a-1-py3-none-linux_x86_64.whl": {}, "b-1-py3-none-linux_aarch64.whl": {}}, "aarch64 and x86_64"),
    ],
)
def test_bad_wheels_are_rejected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, wheels: dict[str, dict[str, str]], words: str
) -> None:
    monkeypatch.setattr(building, "DRIVER_BYTES_MAX", 1000)
    with pytest.raises(FleetError, match=words):
        describe_driver(
            [write_wheel(tmp_path / name, files) for name, files in wheels.items()], tmp_path / "w"
        )
    assert not (tmp_path / "w/x.py").exists()
