"""Bad input is rejected with a reason, nothing is changed, and the old version keeps running."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from gateway.disk.filesystem import RealFileSystem
from gateway.fleet.installer.installer import InstallerBusyError
from gateway.fleet.joining import read_identity
from gateway.fleet.manifest import Needs
from gateway.fleet.report import Update
from gateway.fleet.rollout import Policy, Window
from gateway.fleet.updates import window_waiver
from tests.fleet.installer.simulation import MINUTE, NOW_MS, SimulatedSite, configuration, device
from tests.fleet.installer.sites import MAP
from tests.fleet.installer.update_rig import MAPS
from tests.fleet.repositories import SignedRepository

pytestmark = pytest.mark.slow

CASE = 'cases: [{name: page 3, example: computed, given: {"hr:1": [5]}, expect: {power: 6}}]\n'
HOUR_MS = 3_600_000


def run(site: SimulatedSite, number: int, **parts: object) -> Update:
    site.installer(**parts).run()
    return site.update(number)


def other_keys(site: SimulatedSite) -> Update:
    site.repository = SignedRepository(site.work / "foreign", now_ms=NOW_MS)
    return site.install("maps", "acme", "1", MAPS)


def no_approval(site: SimulatedSite) -> Update:
    site.repository.roll_out("maps", "other", "1", MAPS)
    site.repository.require_approval("plants")
    return site.install("maps", "acme", "1", MAPS)


def other_group(site: SimulatedSite) -> Update:
    site.repository.roll_out("maps", "other", "1", MAPS)
    return site.install("maps", "acme", "1", MAPS, to="offices")


def older_repository(site: SimulatedSite) -> Update:
    number = site.offer("maps", "acme", "1", MAPS, MINUTE)
    shutil.copytree(site.locations.inbox, site.work / "older")
    site.repository.roll_out("maps", "acme", "2", {"meter.yaml": MAP.format(address=2)})
    site.fetch()
    site.write_request("refresh")
    site.installer().run()
    shutil.copytree(site.work / "older", site.locations.inbox, dirs_exist_ok=True)
    return site.request("install", number)


def with_changed_chunks(change: Callable[[Path], object]) -> Callable[[SimulatedSite], Update]:
    def offer(site: SimulatedSite) -> Update:
        number = site.offer("maps", "acme", "1", MAPS, MINUTE)
        for path in site.locations.inbox.glob("pieces/*/*"):
            change(path)
        return run(site, number)

    return offer


class FullDisk(RealFileSystem):
    def free_bytes(self, directory: Path) -> int:
        return 1_000_000


def full_disk(kind: str, files: dict[str, str]) -> Callable[[SimulatedSite], Update]:
    return lambda site: run(site, site.offer(kind, "a", "1", files, MINUTE), filesystem=FullDisk())


def invalid_configuration_on_disk(site: SimulatedSite) -> Update:
    before = site.files()
    site.write({"gateway.yaml": configuration(version=2)})
    update = site.configure()
    site.write(before)
    return update


def manually_started_gateway(site: SimulatedSite) -> Update:
    site.gateway.restart_command = ()
    return site.install("release", "gateway", "2", site.release("2"))


REJECTED_CASES: dict[str, tuple[Callable[[SimulatedSite], Update], str]] = {
    "other keys": (other_keys, "sign"),
    "too few signatures": (no_approval, "the signed plan of the group plants has no roll-out 2"),
    "another group": (other_group, "the signed plan of the group plants has no roll-out 2"),
    "an older repository": (older_repository, "older"),
    "an altered piece": (
        with_changed_chunks(lambda path: path.write_bytes(path.read_bytes()[::-1])),
        "pieces/",
    ),
    "a piece too long": (
        with_changed_chunks(lambda path: path.write_bytes(path.read_bytes() + b"x")),
        "pieces/",
    ),
    "a pipe for a piece": (
        with_changed_chunks(lambda path: (path.unlink(), os.mkfifo(path))),
        "not a regular file",
    ),
    "another processor": (
        lambda site: site.install("maps", "a", "1", MAPS, needs=Needs(machine="m68k")),
        "m68k",
    ),
    "a release too old": (
        lambda site: site.install("maps", "a", "1", MAPS, needs=Needs(release_min="1.10")),
        "the update needs release 1.10 or newer, found 1.4.0",
    ),
    "a release too new": (
        lambda site: site.install("maps", "a", "1", MAPS, needs=Needs(release_min="1.4", release_max="1.3")),
        "the update needs release 1.3 or older, found 1.4.0",
    ),
    "a fault in a configuration": (
        lambda site: site.configure({"a/b.yaml": "\nscan: {slow: soon}"}, include=["a/b.yaml"]),
        "the configuration has errors:\na/b.yaml:2:14: found 'soon'",
    ),
    "a fault in a map": (
        lambda site: site.install("maps", "a", "1", {"m.yaml": MAP.format(address="x")}),
        "\nfleet-maps/a/m.yaml:9:",
    ),
    "a case of a map": (
        lambda site: site.install("maps", "a", "1", {"m.yaml": MAP.format(address=1) + CASE}),
        "fleet-maps/a/m.yaml:10:9: page 3: found",
    ),
    "no maps": (lambda site: site.install("maps", "a", "1", {"README": "x"}), "fleet-maps/a: found no map"),
    "a file among the maps": (
        lambda site: site.configure({"fleet-maps/a/m.yaml": "x"}),
        "expected a configuration file",
    ),
    "a folder of secrets": (
        lambda site: site.configure({"credentials/a/b": "x"}),
        "expected credentials/NAME",
    ),
    "no section fleet": (
        lambda site: site.configure(fleet=None),
        "would disconnect the gateway from the fleet",
    ),
    "no way to the broker": (
        lambda site: site.configure(publish=[]),
        "the uplink broker would receive no more values",
    ),
    "no way back": (invalid_configuration_on_disk, "rollback would be impossible"),
    "a full disk for maps": (full_disk("maps", MAPS), "the disk is full: found 1.0 MB free"),
    "a full disk for a configuration": (
        full_disk("configuration", {"gateway.yaml": configuration()}),
        "the disk is full",
    ),
    "a release for a gateway that runs by hand": (manually_started_gateway, "started manually"),
    "a driver without a release": (
        lambda site: site.install("driver", "a", "1", {"a.py": "x"}),
        "no release",
    ),
}


@pytest.mark.parametrize(
    "case",
    [
        pytest.param(case, marks=[pytest.mark.integration] * (count % 4 > 0))
        for count, case in enumerate(REJECTED_CASES)
    ],
)
def test_bad_input_is_rejected_with_a_reason_and_changes_nothing(site: SimulatedSite, case: str) -> None:
    offer, message = REJECTED_CASES[case]
    before = site.files()
    update = offer(site)
    phase = "waiting" if case in {"a release too old", "a driver without a release"} else "refused"
    assert (update.phase, message in update.reason) == (phase, True), update.reason
    assert (site.files(), site.gateway.starts, site.gateway.reloads, site.installed()) == (before, 1, 0, [])
    assert not [*site.locations.store.glob("files/*/*"), *site.locations.unpacked_dir.glob("*")]


@pytest.mark.integration
def test_a_gateway_is_not_cut_off_from_its_only_source_of_updates(tmp_path: Path, no_syncs: None) -> None:
    fleet_section = {"server": {"listen": "127.0.0.1:8444", "repository": str(tmp_path / "repository")}}
    site = SimulatedSite(tmp_path, url="")
    assert "only by stick" in site.configure(fleet={"stick": "never"}).reason
    assert site.configure(fleet=fleet_section).phase == "kept"
    assert "this gateway is the fleet server" in site.configure().reason


def test_corrupt_file_is_detected_before_the_switch(site: SimulatedSite) -> None:
    site.install("maps", "acme", "1", MAPS)
    [path] = site.locations.unpacked_dir.glob("*/meter.yaml")
    path.unlink()
    path.write_text(MAP.format(address=7))
    update = site.install("maps", "same", "1", MAPS)
    assert (update.phase, "meter.yaml has different content on disk" in update.reason) == ("refused", True)


def test_removed_stick_causes_a_retry_not_a_failure(site: SimulatedSite) -> None:
    update = with_changed_chunks(Path.unlink)(site)
    assert (update.phase, "has no file pieces/" in update.reason) == ("retrying", True)
    site.fetch()
    assert site.request("install", update.rollout).phase == "kept"


@pytest.mark.integration
def test_older_rollout_is_rejected_unless_it_belongs_to_a_new_group(site: SimulatedSite) -> None:
    def files(register: int) -> dict[str, str]:
        return {"gateway.yaml": configuration(devices={"press": device(speed=register)})}

    offices = site.repository.roll_out("configuration", "office", "1", files(1), to="offices", policy=MINUTE)
    older = site.repository.roll_out("configuration", "a", "1", files(2), policy=MINUTE)
    assert site.install("configuration", "b", "1", files(3)).phase == "kept"
    assert site.request("install", older.number).phase == "refused"
    site.repository.move("gw", source="plants", destination="offices")
    site.fetch()
    assert site.request("install", offices.number).phase == "kept"
    assert (read_identity(site.locations).group, site.installed()) == ("offices", ["configuration office 1"])


@pytest.mark.integration
def test_concurrent_update_is_rejected_and_its_request_waits(site: SimulatedSite) -> None:
    def second() -> None:
        site.offer("maps", "other", "1", MAPS, MINUTE)
        with pytest.raises(InstallerBusyError, match="another update is in progress: maps acme 1"):
            site.installer().run()
        assert site.installed() == []

    site.time.after(10, second)
    site.install("maps", "acme", "1", MAPS)
    assert site.installed() == ["maps acme 1", "maps other 1"]


@pytest.mark.parametrize("text", [b"", b"\xff", b'{"action": "format"}', b" " * 5000])
def test_invalid_request_file_is_reported_and_removed(site: SimulatedSite, text: bytes) -> None:
    site.locations.request.write_bytes(text)
    assert "request.json: found" in site.installer().run().trouble
    assert not site.locations.request.exists()


@pytest.mark.integration
def test_only_root_can_skip_the_window_and_no_one_the_start_time(site: SimulatedSite) -> None:
    night = (Window(days=(2,), start_minute=120, end_minute=240),)
    update = site.install("maps", "acme", "1", MAPS, Policy(windows=night, watch_s=1))
    assert (update.phase, update.reason) == ("retrying", "its window opens on Wed 2027-01-06 02:00 CET")
    now_ms = site.time.wall_ns() // 1_000_000
    window_waiver.grant(site.locations, update.rollout + 1, now_ms)
    window_waiver.grant(site.locations, update.rollout, now_ms - window_waiver.VALID_MS - 1)
    unproven = site.request("install", update.rollout, by="root")
    assert unproven.phase == "retrying"
    assert unproven.reason.endswith(f"`sudo gateway fleet update-now {update.rollout}`")
    window_waiver.grant(site.locations, update.rollout, now_ms)
    assert site.request("install", update.rollout, by="ann").phase == "kept"
    assert not window_waiver.is_granted(site.locations, update.rollout, now_ms)
    early = site.install("maps", "b", "1", MAPS, Policy(not_before_ms=NOW_MS + HOUR_MS, watch_s=1))
    assert site.request("install", early.rollout, by="ann").phase == "retrying"
    site.time.set_ms += HOUR_MS
    assert site.request("install", early.rollout).phase == "kept"


@pytest.mark.integration
def test_gateway_with_an_unset_clock_installs_an_update(site: SimulatedSite) -> None:
    site.time.set_ms = 0
    assert site.install("maps", "acme", "1", MAPS, Policy(not_before_ms=NOW_MS, watch_s=1)).phase == "kept"


def test_cluster_member_waits_while_another_is_offline(site: SimulatedSite) -> None:
    site.gateway.cluster_trouble = "members of cluster hall are offline: 3"
    update = site.install("maps", "acme", "1", MAPS)
    assert (update.phase, update.reason, site.gateway.reloads) == (
        "retrying",
        site.gateway.cluster_trouble,
        0,
    )
