"""Every value driver obeys the laws of `driver_conformance` with its default configuration."""

import asyncio
import multiprocessing
import runpy
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path

import pytest

from driver_conformance import applicable_laws, check_law
from driver_conformance.suite import LAWS
from gateway.pipeline.plan.plugins import has_part
from tests.conformance.subjects import SHIPPED
from tests.conformance.virtual import check_in_virtual_time
from tests.support.plugins import install_drivers

ROOT = Path(__file__).parents[2]
EXAMPLE = ROOT / "examples/driver-hwmon"
SUBJECTS = {
    **SHIPPED,
    "hwmon": (runpy.run_path(str(EXAMPLE / "test_conformance.py"))["Sensors"], EXAMPLE, "conformance"),
}


@pytest.fixture(scope="module", autouse=True)
def example_driver():
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(EXAMPLE)
        with install_drivers(hwmon="driver_hwmon.plugin:PLUGIN"):
            yield


def laws_of(name):
    _, folder, section = SUBJECTS[name]
    return applicable_laws(ROOT / folder / "quality.yaml", section)


LAWS_OF = {name: laws_of(name) for name in SUBJECTS}
# The basic tier has one polled and one event-driven protocol, with all their laws.
BASIC = ("modbus", "iec104")
# The integration tier checks these laws for every driver. The drivers take turns with the other laws.
FOR_EVERY_DRIVER = {
    "silent-device",
    "recovery",
    "extreme-values",
    "event-order",
    "reduced-grant",
    "command-outcomes",
    "late-write",
    "standby",
    "declared-hooks",
}
TURNS = 5


def marks_of(name, law):
    if name in BASIC:
        return []
    drivers = [other for other, laws in LAWS_OF.items() if law in laws and other not in BASIC]
    has_turn = (drivers.index(name) + list(LAWS).index(law)) % min(TURNS, len(drivers)) == 0
    is_in_ci = has_turn or law in FOR_EVERY_DRIVER
    return [pytest.mark.integration] if is_in_ci else [pytest.mark.integration, pytest.mark.long]


@pytest.mark.parametrize(
    ("name", "law"),
    [pytest.param(name, law, marks=marks_of(name, law)) for name, laws in LAWS_OF.items() for law in laws],
)
def test_law(name, law):
    check_in_virtual_time(law, SUBJECTS[name][0])


def check_with_the_real_clock(name, law):
    with install_drivers(hwmon="driver_hwmon.plugin:PLUGIN"):
        asyncio.run(check_law(law, SUBJECTS[name][0]))


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", ["modbus", "opcua", "hwmon"])
def test_laws_with_the_real_clock(name):
    """Run the suite as third-party driver authors do: with real threads, disk and time.

    The drivers keep their default timeouts, so this can fail on a heavily overloaded machine.
    """
    with ProcessPoolExecutor(6, mp_context=multiprocessing.get_context("spawn")) as pool:
        list(pool.map(partial(check_with_the_real_clock, name), laws_of(name)))


def test_every_shipped_driver_that_writes_is_checked_for_inhibits():
    for name in SUBJECTS:
        laws = laws_of(name)
        assert ("inhibited-write" in laws) == ("command-outcomes" in laws), name
        assert ("late-write" in laws) == ("command-outcomes" in laws), name
        assert ("requested-outputs" in laws) == ("command-outcomes" in laws), name
        assert "standby" in laws or name == "hwmon", name


def test_every_shipped_value_driver_is_a_subject():
    value_drivers = {
        path.parent for path in ROOT.glob("drivers/*/plugin.py") if has_part(path.parent.name, "client")
    }
    value_drivers.remove(ROOT / "drivers/memory")  # the laws are about a peer, and it has none
    assert value_drivers == {ROOT / folder for _, folder, _ in SUBJECTS.values()} - {EXAMPLE}


@pytest.mark.parametrize(
    ("entry", "message"),
    [
        ("recovery: {status: exempt}", "found no `why`"),
        ("recover: {status: exempt, why: x}", "found 'recover'"),
    ],
)
def test_an_exemption_needs_a_known_law_and_a_reason(tmp_path, entry, message):
    sheet = tmp_path / "quality.yaml"
    sheet.write_text(f"conformance: {{{entry}}}")
    with pytest.raises(ValueError, match=message):
        applicable_laws(sheet)
