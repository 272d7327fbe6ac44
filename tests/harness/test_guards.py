"""A test may use only loopback addresses, and only what its tier installs."""

from __future__ import annotations

import subprocess

import pytest

from tests.harness.connections import ConnectionGuard
from tests.harness.scheduling import DIVIDED_FILE, WALK_THROUGHS
from tests.harness.tiers import Tier, importing_tiers
from tests.support.peers import require
from tests.support.source_files import ROOT


def test_guard_accepts_only_loopback():
    guard = ConnectionGuard()
    for host in ("127.0.0.1", b"127.8.0.1", "::1", "::ffff:127.0.0.1", "0.0.0.0", "localhost", "", None):
        guard.check(host, 9)
    outside = "192.0.2.1", "::ffff:192.0.2.1", "2001:db8::1", "<broadcast>", "plc.example"
    for host in outside:
        with pytest.raises(OSError, match="only to loopback"):
            guard.check(host, 9)
    assert len(guard.refused) == len(outside)


def test_the_files_that_the_scheduler_names_exist():
    assert [name for name in (*WALK_THROUGHS, DIVIDED_FILE) if not (ROOT / name).is_file()] == []


def test_basic_test_may_use_only_peers_from_pypi():
    assert require("pymodbus") == "pymodbus"
    with pytest.raises(pytest.fail.Exception, match=r"peer mosquitto.*mark the test `interop`"):
        require("mosquitto")
    with pytest.raises(pytest.fail.Exception, match=r"program node.*mark the test `interop`"):
        subprocess.run(["node", "--version"], check=False)


@pytest.mark.interop
def test_integration_test_may_not_use_a_toolchain():
    for peer in ("kafka", "nats-server", "qemu-system-arm"):
        with pytest.raises(pytest.fail.Exception, match="mark the test `long`"):
            require(peer)
    with pytest.raises(pytest.fail.Exception, match=r"program go.*mark the test `long`"):
        subprocess.run(["go", "version"], check=False)


@pytest.mark.slow
def test_slow_test_may_use_only_what_a_basic_test_may():
    with pytest.raises(pytest.fail.Exception, match="mark the test `interop`"):
        require("mosquitto")


def test_every_package_and_driver_has_tests_in_the_first_tier():
    patterns = "gateway/*", "gateway/features/*", "gateway/uplink/*", "drivers/*"
    packages = [path.parent for pattern in patterns for path in ROOT.glob(f"{pattern}/__init__.py")]
    folders = [ROOT / "tests" / str(path.relative_to(ROOT)).removeprefix("gateway/") for path in packages]

    def has_basic_tests(folder):
        files = [*folder.rglob("test_*.py"), *folder.parent.glob(f"test_{folder.name}.py")]
        return any(Tier.BASIC in importing_tiers(path.read_text()) for path in files)

    assert len(folders) > 30
    assert [folder for folder in folders if not has_basic_tests(folder)] == []
