"""A power cut at any of the installer's disk changes: the update completes or rolls back, and is never half
applied.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from gateway.core.contracts.firmware import FirmwareState
from gateway.fleet.errors import FleetError
from gateway.fleet.releases.releases import Releases
from gateway.fleet.rollout import Policy
from tests.fleet.installer.power_cuts import FailingWrite, Image, WatchedDisk, image_of, restore
from tests.fleet.installer.simulation import NO_SUCH_REGISTER, SimulatedSite, configuration, device
from tests.fleet.installer.sites import MAP, ImageMaker
from tests.fleet.installer.update_rig import with_board

BRIEF = Policy(watch_s=2)
UNFINISHED = (".new", ".unfinished")
MEMORY = "/dev/shm"


@pytest.fixture
def tmp_path() -> Iterator[Path]:
    """A directory in memory, if there is room for an update, because each cut creates all files again."""
    has_room = os.access(MEMORY, os.W_OK) and shutil.disk_usage(MEMORY).free > 4 << 30
    with tempfile.TemporaryDirectory(dir=MEMORY if has_room else None) as folder:
        yield Path(folder)


def a_configuration(site: SimulatedSite, *, is_good: bool) -> int:
    """Offer a configuration that changes two files, so that any mix of old and new is a third version."""
    site.write({"devices/fan.yaml": f"devices: {{fan: {device(speed=3)}}}", "credentials/broker": "old"})
    site.write({"gateway.yaml": configuration(include=["devices/*.yaml"])})
    files = {
        "gateway.yaml": configuration(include=["devices/*.yaml"], scan={"slow": "5s"}),
        "devices/fan.yaml": f"devices: {{fan: {device(speed=4 if is_good else NO_SUCH_REGISTER)}}}",
        "credentials/broker": "new",
    }
    return site.offer("configuration", "plant", "2", files, BRIEF)


def maps(site: SimulatedSite, *, is_good: bool) -> int:
    site.install("maps", "acme", "1", {"meter.yaml": MAP.format(address=1)}, BRIEF)
    site.write(
        {"gateway.yaml": configuration(devices={"meter": {"link": "hall", "unit": 1, "use": "meter"}})}
    )
    return site.offer(
        "maps", "acme", "2", {"meter.yaml": MAP.format(address=2 if is_good else NO_SUCH_REGISTER)}, BRIEF
    )


def a_release(site: SimulatedSite, *, is_good: bool) -> int:
    site.install_package()
    version = "2" if is_good else "2-silent"
    return site.offer("release", "gateway", version, site.release(version), BRIEF)


def a_driver(site: SimulatedSite, *, is_good: bool) -> int:
    site.install_package()
    return site.offer("driver", "hwmon", "1", {"hwmon/__init__.py": "pass"}, BRIEF)


def firmware(site: SimulatedSite, *, is_good: bool) -> int:
    maker = ImageMaker(site.work / "maker")
    with_board(site, maker)
    site.install("firmware", "boiler", "1", {"a.bin": maker.image("1.0.0")}, BRIEF)
    return site.offer(
        "firmware", "boiler", "2", {"a.bin": maker.image("2.0.0" if is_good else "6.0.0")}, BRIEF
    )


Scenario = Callable[..., int]
KINDS = (a_configuration, maps, a_release, firmware)
CASES = [
    *((kind, outcome) for kind in KINDS for outcome in ("kept", "failed", "returned")),
    (a_driver, "kept"),
]


def sampled(cases: list[tuple[Scenario, str]], *chosen: tuple[Scenario, str]) -> list[object]:
    """Return the cases as parameters. All but the chosen ones are marked `long`."""
    return [pytest.param(*case, marks=() if case in chosen else pytest.mark.long) for case in cases]


def running_state(site: SimulatedSite) -> tuple[object, ...]:
    site.time.sleep(30)
    link, releases = site.locations.firmware / "boiler", Releases(site.locations).state()
    return (
        {name: data for name, data in site.files().items() if not name.endswith(UNFINISHED)},
        site.gateway.snapshot().configuration,
        site.gateway.release,
        (releases.current, releases.last_good),
        site.gateway.board.version,
        link.is_symlink() and link.readlink(),
        site.installed(),
    )


def prepare_scenario(site: SimulatedSite, scenario: Scenario, outcome: str) -> int:
    """Run `scenario` up to the request that is expected to end with `outcome`. Return the roll-out number."""
    number = scenario(site, is_good=outcome != "failed")
    site.boot()
    if outcome == "returned":
        site.installer().run()
        site.write_request("go_back", number)
    return number


def resume(site: SimulatedSite) -> None:
    """Run the installer, and request a suspended job again as the agent does."""
    for job in site.installer().run().suspended:
        site.time.sleep(30)
        site.request("install", job.rollout)


def switch_on(site: SimulatedSite, image: Image, firmware_version: str) -> None:
    restore(site.top, image)
    site.boot()
    site.gateway.board = FirmwareState(version=firmware_version)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("scenario", "outcome"),
    sampled(
        CASES,
        (a_configuration, "returned"),
        (maps, "failed"),
        (a_release, "kept"),
        (firmware, "kept"),
        (a_driver, "kept"),
    ),
)
def test_a_power_cut_at_any_change_leaves_the_old_version_or_the_new_one(
    site: SimulatedSite, scenario: Scenario, outcome: str
) -> None:
    def note_cut(_function: str) -> None:
        for image in disk.after_power_cut():
            finished = frozenset(item for item in image.items() if not item[0].endswith(UNFINISHED))
            cuts[finished, site.gateway.board.version] = image

    number, cuts = prepare_scenario(site, scenario, outcome), {}
    before, disk = running_state(site), WatchedDisk(site.top, note_cut)
    with disk.watching():
        site.installer().run()
    note_cut("")
    complete_versions, after = set(site.gateway.loaded), running_state(site)
    assert (site.update(number).phase, after == before) == (outcome, outcome == "failed")
    assert len(cuts) > 12
    for count, ((_, firmware_version), image) in enumerate(cuts.items()):
        switch_on(site, image, firmware_version)
        resume(site)
        assert set(site.gateway.loaded) <= complete_versions, (
            f"cut {count}: the gateway ran half a configuration"
        )
        assert (site.update(number).phase, running_state(site)) == (outcome, after), (
            f"cut {count}: {site.update(number)}"
        )
        assert not site.locations.request.exists()


@pytest.mark.integration
@pytest.mark.parametrize(
    ("scenario", "outcome"),
    sampled(
        [*((kind, "kept") for kind in KINDS), (maps, "failed")], (a_configuration, "kept"), (maps, "failed")
    ),
)
def test_a_write_that_fails_leaves_the_old_version_or_the_new_one(
    site: SimulatedSite, scenario: Scenario, outcome: str
) -> None:
    number, writes = prepare_scenario(site, scenario, outcome), FailingWrite(0)
    image, before = image_of(site.top), running_state(site)
    with WatchedDisk(site.top, writes).watching():
        site.installer().run()
    after, ends = running_state(site), set()
    for at in range(1, writes.count + 1):
        switch_on(site, image, "1.0.0")
        with WatchedDisk(site.top, FailingWrite(at)).watching(), contextlib.suppress(FleetError):
            site.installer().run()
        resume(site)  # as systemd would restart it
        update = site.update(number)
        ends.add(update.phase)
        assert running_state(site) == (after if update.phase == "kept" else before), f"write {at}: {update}"
        assert update.phase == outcome or "Input/output error" in update.reason, f"write {at}: {update}"
    assert ends == {outcome, "refused", "failed"}


@pytest.mark.integration
def test_repeatedly_interrupted_update_is_rolled_back(site: SimulatedSite) -> None:
    def cut() -> None:
        raise KeyboardInterrupt

    number, before = a_configuration(site, is_good=True), site.files()
    site.boot()
    for _ in range(11):
        site.time.after(1, cut)
        with pytest.raises(KeyboardInterrupt):
            site.installer().run()
        site.gateway.restart()
    site.installer().run()
    assert site.update(number).reason == "the installer was interrupted more than 10 times"
    assert site.files() == before
