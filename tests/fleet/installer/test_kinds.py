"""What each kind of update changes on a gateway, and what it leaves unchanged."""

from __future__ import annotations

import asyncio
import os
import shutil

import pytest
from click.testing import CliRunner

from gateway.aio.control_socket import open_control_socket
from gateway.cli.main import cli
from gateway.config.mapfiles.document_maps import DocumentMaps
from gateway.disk.file_set import FileSet
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import configuration_change
from gateway.fleet.content.store import FileStore
from gateway.fleet.installer.machine import Machine
from gateway.fleet.locations import Locations
from gateway.fleet.releases.releases import Releases
from tests.fleet.installer.simulation import MINUTE, NO_SUCH_REGISTER, SimulatedSite, configuration, device
from tests.fleet.installer.sites import MAP, ImageMaker
from tests.fleet.installer.update_rig import with_board

pytestmark = pytest.mark.slow

METER = {"meter": {"link": "hall", "unit": 1, "use": "meter"}}
BROKEN = {"press": device(speed=1, force=NO_SUCH_REGISTER)}
MORE = {"press": device(speed=1, force=2, oil=3)}


# Configurations


@pytest.mark.integration
def test_configuration_restarts_the_gateway_only_if_a_reload_is_not_enough(
    site: SimulatedSite,
) -> None:
    def restarts(files: dict[str, str], **changes: object) -> bool:
        starts = site.gateway.starts
        assert site.configure(files, **changes).phase == "kept"
        return site.gateway.starts > starts

    login = {
        "broker": {"kind": "mqtt", "url": "mqtt://h", "username": "u", "password_file": "credential:broker"}
    }
    assert not restarts({}, devices=MORE)
    assert restarts({}, journal={"commit": "30ms"})
    assert restarts({"credentials/broker": "one"}, uplinks=login)
    assert not restarts({"credentials/broker": "one"}, uplinks=login, devices=MORE)
    assert restarts({"credentials/broker": "two"}, uplinks=login, devices=MORE)
    assert (site.home / "credentials/broker").stat().st_mode & 0o777 == 0o600


@pytest.mark.integration
def test_encrypted_configuration_installs_only_on_its_own_gateway(site: SimulatedSite) -> None:
    files = {"gateway.yaml": configuration(devices=MORE)}
    key = site.member.encryption_key
    other = site.install("configuration", "plant", "1", files, encrypt_for={"gw2": key})
    assert other.reason == "configuration plant 1 has nothing for the gateway gw"
    assert site.install("configuration", "plant", "2", files, encrypt_for={"gw": key}).phase == "kept"


@pytest.mark.integration
def test_manual_changes_are_backed_up_and_unmanaged_files_stay(site: SimulatedSite) -> None:
    site.write({"own.pem": "of the site", "credentials/own": "of the site"})
    first = site.files()["gateway.yaml"]
    site.configure({"notes/a.yaml": "a", "notes/b.yaml": "b", "credentials/c": "c"}, devices=MORE)
    site.write({"notes/b.yaml": "by hand"})
    site.configure()
    assert site.files() == {
        "gateway.yaml": first,
        "gateway.yaml.by-hand": first,
        "notes/b.yaml.by-hand": b"by hand",
        "own.pem": b"of the site",
        "credentials/own": b"of the site",
    }


@pytest.mark.integration
def test_manual_change_during_probation_ends_it_and_is_preserved(site: SimulatedSite) -> None:
    before, edited = site.files(), configuration(devices=MORE, scan={"slow": "9s"})
    site.time.after(20, lambda: (site.write({"gateway.yaml": edited}), site.gateway.reload()))
    update = site.configure(devices=MORE)
    assert update.reason == "gateway.yaml was changed while the configuration was on probation"
    assert site.files() == {**before, "gateway.yaml.by-hand-2": edited.encode()}


def test_unconfirmed_console_change_defers_the_update(site: SimulatedSite) -> None:
    console = FileSet(RealFileSystem(), configuration_change(site.locations.state))
    console.replace(site.home, {"notes.yaml": b"on trial"})
    update = site.configure(devices=MORE)
    assert (update.phase, update.reason) == (
        "retrying",
        "a configuration change in the console is pending confirmation",
    )
    console.confirm()
    assert site.request("install", update.rollout).phase == "kept"


@pytest.mark.integration
def test_unconfirmed_console_change_cannot_restore_a_failed_configuration(site: SimulatedSite) -> None:
    before, console = site.files(), FileSet(RealFileSystem(), configuration_change(site.locations.state))
    site.time.after(20, lambda: console.replace(site.home, {"gateway.yaml": b"on trial"}))
    assert site.configure(devices=BROKEN).phase == "failed"
    assert (console.pending(), site.files()) == (None, before)


@pytest.mark.integration
def test_tags_discovered_during_probation_do_not_end_it(site: SimulatedSite) -> None:
    """Discovered tags change the configuration version, like any file that is not part of the update."""
    site.time.after(20, lambda: (site.write({"more/a.yaml": "scan: {slow: 9s}"}), site.gateway.reload()))
    assert site.configure(include=["more/*.yaml"], devices=MORE).phase == "kept"
    assert len(set(site.gateway.loaded)) == 3


@pytest.mark.integration
def test_configuration_repairs_a_gateway_that_does_not_start(site: SimulatedSite) -> None:
    site.write({"gateway.yaml": "version: one"})
    site.boot()
    assert site.configure().phase == "kept"
    assert len(site.gateway.snapshot().good) == 2


@pytest.mark.integration
def test_configuration_is_checked_with_its_own_and_neighbouring_files(
    site: SimulatedSite,
) -> None:
    (site.top / "password").write_text("secret")
    uplinks = {"broker": {"kind": "mqtt", "url": "mqtt://h", "username": "u", "password_file": "../password"}}
    assert site.configure(uplinks=uplinks).reason == ""
    uplinks["broker"]["password_file"] = "keys/b"
    assert "found 'keys/b', which cannot be read" in site.configure(uplinks=uplinks).reason
    assert site.configure({"keys/b": "secret"}, uplinks=uplinks).reason == ""
    assert (site.home / "keys/b").stat().st_mode & 0o777 == 0o600


def test_a_configuration_is_checked_with_the_files_of_the_site_in_any_folder(site: SimulatedSite) -> None:
    site.write({"own/hall/more.yaml": "scan: {slow: soon}"})
    assert "own/hall/more.yaml:1:14: found 'soon'" in site.configure(include=["**/more.yaml"]).reason


# Maps


@pytest.mark.integration
def test_fleet_maps_rank_below_site_maps_and_above_built_in_maps(site: SimulatedSite) -> None:
    def show_map(name: str) -> str:
        return CliRunner().invoke(cli, ["maps", name, "--config", str(site.home)]).output

    site.write({"maps/meter.yaml": MAP.format(address=11)})
    files = {"meter.yaml": MAP.format(address=12), "meters/eastron-sdm630.yaml": MAP.format(address=13)}
    assert site.install("maps", "acme", "1", files).phase == "kept"
    assert "hr:11" in show_map("meter")
    assert "hr:13" in show_map("eastron-sdm630")
    assert (site.home / "fleet-maps/acme/meter.yaml").stat().st_nlink == 2


def test_maps_for_documents_are_found_too(site: SimulatedSite) -> None:
    site.write({"fleet-maps/clinic/documents/lab/results.yaml": "read: x"})
    assert list(DocumentMaps(site.home, ()).paths) == ["results"]


@pytest.mark.integration
def test_a_backup_has_the_maps_and_an_update_replaces_them_after_a_restore(site: SimulatedSite) -> None:
    site.install("maps", "acme", "1", {"meter.yaml": MAP.format(address=1)})
    site.configure(devices=METER)
    options, backup = ["--config", str(site.home), "--state", str(site.locations.state)], site.work / "backup"
    (site.locations.state / "journal").mkdir()
    (site.locations.state / "journal/something").write_text("")
    assert CliRunner().invoke(cli, ["backup", str(backup), *options]).exit_code == 0
    shutil.rmtree(site.home)
    assert CliRunner().invoke(cli, ["restore", str(backup), "--force", *options]).exit_code == 0
    assert site.files()["fleet-maps/acme/meter.yaml"] == MAP.format(address=1).encode()
    site.locations.agent.mkdir(exist_ok=True)
    assert (
        site.install("maps", "acme", "2", {"meter.yaml": MAP.format(address=NO_SUCH_REGISTER)}).phase
        == "failed"
    )
    assert site.gateway.snapshot().good == {"meter/power"}
    assert site.install("maps", "acme", "3", {"meter.yaml": MAP.format(address=3)}).phase == "kept"


@pytest.mark.integration
def test_only_the_current_and_rollback_versions_stay_on_disk(site: SimulatedSite) -> None:
    trees = []
    for number in range(4):
        site.install("maps", "acme", str(number), {"meter.yaml": MAP.format(address=number)})
        trees.append(site.status().installed[0].tree)
        site.configure(scan={"slow": f"{number + 2}s"})
    assert {path.name for path in site.locations.unpacked_dir.iterdir()} == set(trees[2:])
    assert FileStore(site.locations.store).trees() == set(trees[2:])
    assert len(list(site.locations.store.glob("files/*/*"))) == 2
    assert len(list((site.locations.installer / "configurations").iterdir())) <= 3


# Firmware


def test_firmware_is_installed_by_a_driver_that_knows_no_orders(site: SimulatedSite) -> None:
    maker = ImageMaker(site.work / "maker")
    with_board(site, maker)

    def install(version: str) -> str:
        return site.install("firmware", "boiler", version, {"a.bin": maker.image(version)}).reason

    def lose_tags() -> None:
        site.gateway.are_devices_up = site.gateway.board.version not in {"2.0.0", "4.0.0"}
        site.time.after(1, lose_tags)

    lose_tags()
    assert install("6.0.0") == "boiler: version 6.0.0 was not healthy"
    assert install("2.0.0").endswith(
        "boiler stays at version 2.0.0: the fleet has no image for version 1.0.0"
    )
    assert install("3.0.0") == ""
    assert install("4.0.0") == "0 tags are good, down from 1; not good: boiler/firmware"
    assert (site.gateway.board.version, site.installed()) == ("3.0.0", ["firmware boiler 3.0.0"])


@pytest.mark.integration
def test_firmware_that_no_board_can_accept_is_rejected(site: SimulatedSite) -> None:
    maker = ImageMaker(site.work / "maker")
    image, other_image = maker.image("2.0.0"), maker.image("3.0.0")
    assert (
        "found no board for this firmware" in site.install("firmware", "boiler", "1", {"a.bin": image}).reason
    )
    with_board(site, maker)
    assert "found 4 bytes" in site.install("firmware", "boiler", "2", {"a.bin": b"text"}).reason
    several = site.install("firmware", "boiler", "3", {"a.bin": image, "b.bin": other_image})
    assert "found images with versions 2.0.0, 3.0.0, expected a single version" in several.reason
    with_board(site, maker, write=None)
    assert "found no firmware version tag" in site.install("firmware", "boiler", "4", {"a.bin": image}).reason
    assert not site.locations.firmware.exists()


# Releases and drivers


@pytest.mark.parametrize(
    ("version", "reason"),
    [
        ("2-crashes", "the gateway was started 3 times and did not keep running"),
        ("2-hangs", "the gateway is not running"),
        ("2-silent", "uplink broker is not delivering values"),
    ],
)
def test_broken_release_is_rolled_back(site: SimulatedSite, version: str, reason: str) -> None:
    site.install_package()
    update = site.install("release", "gateway", version, site.release(version))
    assert (update.phase, update.reason, site.gateway.version) == ("failed", reason, "1")
    assert len([path for path in (site.locations.programs / "releases").iterdir() if path.is_dir()]) == 1


@pytest.mark.integration
def test_drivers_are_carried_over_to_each_release(site: SimulatedSite) -> None:
    def drivers() -> list[str]:
        assert not Releases(site.locations).state().is_on_probation
        folder = site.locations.programs / "releases" / site.gateway.release
        return sorted(path.read_text() for path in folder.glob("drivers/*/*.py"))

    site.install_package()
    site.install("driver", "a", "1", {"a.py": "a1"})
    release = site.install("release", "gateway", "2", site.release("2"))
    newer = site.install("driver", "a", "2", {"a.py": "a2"})
    site.install("driver", "b", "1", {"b.py": "b1"})
    assert (site.gateway.version, drivers()) == ("2", ["a2", "b1"])
    assert site.request("go_back", release.rollout).phase == "returned"
    assert (site.gateway.version, drivers()) == ("1", ["a2", "b1"])
    assert site.request("go_back", newer.rollout).phase == "returned"
    assert (drivers(), site.installed()) == (["a1", "b1"], ["driver a 1", "driver b 1"])


def test_release_that_is_too_old_is_refused(site: SimulatedSite) -> None:
    site.install_package()
    update = site.install("release", "gateway", "0.5.0", site.release("0.5.0"))
    assert (update.phase, site.gateway.version) == ("refused", "1")
    assert update.reason.startswith("found release 0.5.0, but the fleet installs only 0.6.0 or later")
    assert site.install("release", "gateway", "0.6.0", site.release("0.6.0")).phase == "kept"


def test_release_must_allow_rollback_until_its_newer_formats_are_written(site: SimulatedSite) -> None:
    site.install_package(formats={"journal": (1, 1)})
    incompatible = site.install("release", "gateway", "3", site.release("3", formats={"journal": (2, 3)}))
    assert (incompatible.phase, "'journal'" in incompatible.reason) == ("refused", True)
    compatible = site.install(
        "release", "gateway", "2", site.release("2", formats={"journal": (1, 2)}), MINUTE
    )
    back = site.request("go_back", compatible.rollout)
    assert (back.phase, site.gateway.version) == ("kept", "2")
    assert back.reason.startswith(
        "cannot roll back: release 1 supports versions 1 to 1 of the format 'journal'"
    )


@pytest.mark.parametrize("agent", ["responds", "is stopped", "closes the connection", "runs another release"])
def test_release_is_kept_only_if_its_agent_responds(site: SimulatedSite, agent: str, monkeypatch) -> None:
    site.install_package()
    site.gateway.starts += os.getpid()  # its process id, which must differ from the agent's
    site.gateway.agent_pid = Machine.from_locations(site.locations).gateway.agent_pid
    site.gateway.other_pids = {os.getpid()} if agent == "runs another release" else set()
    site.locations.agent_socket.parent.mkdir(parents=True, exist_ok=True)
    monkeypatch.setattr(Locations, "is_installed", True)

    async def serve(reader, writer):
        await reader.readline()
        writer.write(b"" if agent == "closes the connection" else b"{}\n")
        writer.close()

    async def main():
        async with await open_control_socket(
            lambda: asyncio.StreamReaderProtocol(asyncio.StreamReader(), serve),
            site.locations.agent_socket,
            backlog=1,
        ) as server:
            if agent == "is stopped":
                server.close()
            return await asyncio.to_thread(site.install, "release", "gateway", "2", site.release("2"))

    update = asyncio.run(main())
    assert (update.phase, site.gateway.version) == (("kept", "2") if agent == "responds" else ("failed", "1"))
    assert ("the agent of this release is not running" in update.reason) == (agent != "responds")
