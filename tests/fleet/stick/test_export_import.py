"""Exporting updates to a USB stick and importing them into a gateway's inbox."""

import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from gateway.disk.filesystem import RealFileSystem
from gateway.fleet.errors import FleetError, SourceUnavailableError, UpdateRejectedError
from gateway.fleet.locations import Locations
from gateway.fleet.manifest import Needs
from gateway.fleet.source import FolderSource
from gateway.fleet.stick import exporting
from gateway.fleet.stick.exporting import export
from gateway.fleet.stick.folder import FOLDER_NAME, find_sticks
from gateway.fleet.stick.importing import import_stick
from gateway.fleet.stick.relay import readable_by_agent
from tests.fleet.content.trees import files_in, noise
from tests.fleet.repositories import SignedRepository
from tests.fleet.stick.sticks import OfflineGateway
from tests.support.peers import require

pytestmark = pytest.mark.slow

OLD = {"meter.yaml": noise(1, 60_000), "valve.yaml": noise(2, 60_000)}
NEW = OLD | {"meter.yaml": OLD["meter.yaml"] + b"scale: 10\n"}
DAY_MS = 86_400_000


def export_stick(repository, stick, **options):
    return export(repository.folder, stick, now_ms=repository.now_ms, **options)


def largest_chunk(stick):
    return max(stick.rglob("pieces/*/*"), key=lambda path: path.stat().st_size)


@pytest.fixture
def loaded(repository, stick):
    repository.roll_out("maps", "meters", "1", OLD)
    return export_stick(repository, stick).folder


@pytest.fixture
def updated(repository, gateway, stick, loaded):
    """The gateway runs the old maps, the repository has the new ones, and the stick is empty."""
    import_stick(stick, gateway.locations)
    assert gateway.install() == {"meters": OLD}
    shutil.rmtree(loaded)
    repository.roll_out("maps", "meters", "2", NEW)


def test_export_based_on_the_last_report_contains_only_the_changes(repository, gateway, stick, updated):
    exported = export_stick(repository, stick, reports=[gateway.report()])
    assert [(item.recipient, item.title) for item in exported.cargo] == [("pump-1", "maps meters 2")]
    assert sum(path.stat().st_size for path in stick.rglob("pieces/*/*")) < 1000
    import_stick(stick, gateway.locations)
    assert gateway.install() == {"meters": NEW}
    assert (
        export_stick(repository, stick, reports=[gateway.report()]).cargo[0].left_out == "already installed"
    )


def test_stick_for_another_gateway_is_rejected_until_a_full_export(
    tmp_path, repository, gateway, stick, updated
):
    other = OfflineGateway(tmp_path / "other", repository, "pump-2")
    export_stick(repository, stick, reports=[gateway.report()])
    with pytest.raises(UpdateRejectedError, match=r"is missing part of maps meters 2.*export --group plants"):
        import_stick(stick, other.locations)
    assert not (other.locations.inbox / "metadata").exists()
    export_stick(repository, stick, groups=["plants"])
    import_stick(stick, other.locations)
    assert other.install() == {"meters": NEW}


def test_export_has_only_the_chosen_group_and_drops_superseded_pieces(repository, stick, loaded):
    old = largest_chunk(stick)
    repository.roll_out("maps", "meters", "2", {"meter.yaml": noise(3, 5000)})
    repository.roll_out("maps", "wards", "1", {"bed.yaml": noise(4, 90_000)}, to="clinics")
    (loaded / "reports").mkdir()
    (loaded / "reports" / "pump-1.json").write_text("kept")
    export_stick(repository, stick, groups=["plants"])
    assert not old.exists()
    assert 5000 < largest_chunk(stick).stat().st_size < 6000
    assert (loaded / "reports" / "pump-1.json").read_text() == "kept"
    with pytest.raises(FleetError, match="found the group 'Plants', expected one of clinics, plants"):
        export_stick(repository, stick, groups=["Plants"])


def test_incompatible_update_is_reported_and_does_not_block_others(repository, gateway, stick, loaded):
    repository.roll_out("firmware", "board", "1", {"image": b"1"}, needs=Needs(machine="riscv64"))
    repository.roll_out(
        "configuration", "site", "1", {"a": b"1"}, encrypt_for={"b": gateway.member.encryption_key}
    )
    left_out = {
        item.title: item.left_out
        for item in export_stick(repository, stick, reports=[gateway.report()]).cargo
    }
    assert "is built for riscv64" in left_out["firmware board 1"]
    assert left_out["configuration site 1"] == "it does not include this gateway"
    assert len(import_stick(stick, gateway.locations).offers) == 3
    assert largest_chunk(gateway.locations.inbox).stat().st_size > 100_000


def test_manually_copied_stick_with_renamed_and_extra_files_is_imported(repository, gateway, stick, loaded):
    moved = gateway.locations.sticks / "sda1" / "Neuer Ordner" / "für Pumpwerk" / f"{FOLDER_NAME} (2)"
    for name, data in files_in(loaded).items():
        path = moved / name.upper()
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
        path.with_name(f"._{path.name}").write_bytes(b"\0\5\26\7")
    for litter in ("System Volume Information", "$RECYCLE.BIN/S-1-5", ".Trashes/501", "__MACOSX"):
        shutil.copytree(loaded, gateway.locations.sticks / "sda1" / litter / FOLDER_NAME)
    assert find_sticks(gateway.locations) == [moved]
    import_stick(gateway.locations.sticks / "sda1", gateway.locations)
    assert gateway.install() == {"meters": OLD}
    repository.roll_out("maps", "meters", "2", NEW)
    assert export_stick(repository, gateway.locations.sticks / "sda1").folder == moved
    import_stick(moved, gateway.locations)
    assert gateway.install() == {"meters": NEW}


def test_no_updates_an_archive_and_two_folders_give_different_errors(gateway, stick, loaded):
    shutil.copytree(loaded, stick / "old" / FOLDER_NAME)
    with pytest.raises(FleetError, match=r"found updates in .* and in .*old.*: specify which"):
        import_stick(stick, gateway.locations)
    with pytest.raises(FleetError, match=r"found no updates.*create it with `gateway fleet export`"):
        import_stick(loaded / "pieces", gateway.locations)
    (loaded / "pieces" / f"{FOLDER_NAME}.zip").touch()
    with pytest.raises(FleetError, match="unpack the archive"):
        import_stick(loaded / "pieces", gateway.locations)
    with pytest.raises(FleetError, match=r"cannot read .*: No such file"):
        import_stick(stick / "typo", gateway.locations)


def test_names_that_are_invalid_on_windows_and_fat_are_escaped(repository, gateway, stick):
    repository.roll_out("maps", "AUX", "2.", OLD)
    export_stick(repository, stick)
    names = [path.name for path in stick.rglob("*")]
    assert not [name for name in names if re.fullmatch(r"(?i)aux|.*[. ]|.*[<>:\"\\|?*].*", name)]
    import_stick(stick, gateway.locations)
    assert gateway.install() == {"AUX": OLD}


@pytest.mark.interop
def test_a_stick_goes_through_a_real_fat_file_system(tmp_path, repository, gateway, stick):
    require("mtools")
    repository.roll_out("maps", "AUX", "2.", OLD)
    repository.roll_out("maps", "Meters", "1", OLD)
    repository.roll_out("maps", "meters", "2", NEW)
    image, back = str(tmp_path / "fat.img"), tmp_path / "back"
    back.mkdir()
    for command in (
        ("mformat", "-C", "-f", "2880", "-i", image, "::"),
        ("mcopy", "-s", "-D", "o", "-i", image, export_stick(repository, stick).folder, "::"),
        ("mcopy", "-s", "-i", image, f"::{FOLDER_NAME}", back),
    ):
        subprocess.run(command, check=True, stdin=subprocess.DEVNULL)
    import_stick(back, gateway.locations)
    assert gateway.install() == {"AUX": OLD, "Meters": OLD, "meters": NEW}


@pytest.mark.integration
def test_a_stick_pulled_out_at_any_read_changes_nothing(repository, gateway, stick, updated, monkeypatch):
    folder = export_stick(repository, stick).folder
    away = stick.with_name("away")
    read = FolderSource.read
    reads_left = 0

    def read_until_pulled(source, path, bytes_max):
        nonlocal reads_left
        if source.folder == folder and (reads_left := reads_left - 1) == 0:
            folder.rename(away)
        return read(source, path, bytes_max)

    def state():
        return {
            name: data for name, data in files_in(gateway.locations.state).items() if "/pieces/" not in name
        }

    monkeypatch.setattr(FolderSource, "read", read_until_pulled)
    before = state()
    for pulled_at in range(1, 100):
        reads_left = pulled_at
        if _is_imported(stick, gateway):
            break
        assert state() == before
        away.rename(folder)
    assert pulled_at > 8
    assert gateway.install() == {"meters": NEW}


def _is_imported(stick, gateway):
    try:
        import_stick(stick, gateway.locations)
    except SourceUnavailableError as error:
        assert "was the stick unplugged?" in str(error)  # noqa: PT017 - it may also succeed
        return False
    return True


def flip_last_bit(path):
    data = path.read_bytes()
    path.write_bytes(data[:-1] + bytes((data[-1] ^ 1,)))


@pytest.mark.integration
@pytest.mark.parametrize(
    ("spoil", "words"),
    [
        (flip_last_bit, "the stick is corrupt: .* was altered"),
        (lambda path: os.truncate(path, 4096), "the stick is corrupt: .* is truncated"),
        (lambda path: os.truncate(path, 1 << 24), "the stick is corrupt: .* found more than"),
        (lambda path: path.unlink(), "It was copied incompletely"),
        (lambda path: (path.unlink(), os.mkfifo(path)), "not a regular file"),
    ],
)
def test_corrupt_stick_is_rejected_and_the_next_export_repairs_it(
    repository, gateway, stick, loaded, spoil, words
):
    spoil(largest_chunk(stick))
    with pytest.raises(UpdateRejectedError, match=words):
        import_stick(stick, gateway.locations)
    assert not (gateway.locations.inbox / "metadata").exists()
    export_stick(repository, stick)
    import_stick(stick, gateway.locations)
    assert gateway.install() == {"meters": OLD}


def test_older_stick_does_not_replace_a_pending_update(tmp_path, repository, gateway, stick, loaded):
    older = shutil.copytree(loaded, tmp_path / "older")
    repository.roll_out("maps", "meters", "2", NEW)
    export_stick(repository, stick)
    import_stick(stick, gateway.locations)
    with pytest.raises(UpdateRejectedError, match="older than one that this gateway has already seen"):
        import_stick(older, gateway.locations)
    assert gateway.install() == {"meters": NEW}


def test_stick_from_another_fleet_is_rejected(tmp_path, gateway, stick):
    other = SignedRepository(tmp_path / "other")
    other.roll_out("maps", "meters", "1", OLD)
    export_stick(other, stick)
    with pytest.raises(UpdateRejectedError, match="invalid or too few signatures"):
        import_stick(stick, gateway.locations)
    assert not files_in(gateway.locations.inbox)
    with pytest.raises(FleetError, match="contains updates from a different repository"):
        export_stick(gateway.repository, stick)


def test_gateway_with_an_unset_clock_and_an_old_root_imports_a_stick(repository, gateway, stick):
    repository.renew("root")
    repository.renew("root")
    repository.roll_out("maps", "meters", "1", OLD)
    export_stick(repository, stick)
    import_stick(stick, gateway.locations, now_ms=0)
    assert gateway.install() == {"meters": OLD}


def test_gateway_with_a_full_disk_rejects_a_stick(gateway, stick, loaded, monkeypatch):
    monkeypatch.setattr(RealFileSystem, "free_bytes", lambda *_: 1 << 20)
    with pytest.raises(UpdateRejectedError, match="not enough disk space"):
        import_stick(stick, gateway.locations)
    assert not files_in(gateway.locations.inbox)


def test_an_expired_repository_is_not_exported(repository, stick):
    repository.roll_out("maps", "meters", "1", OLD)
    with pytest.raises(FleetError, match=r"expired.*gateway fleet renew"):
        export(repository.folder, stick, now_ms=repository.now_ms + 700 * DAY_MS)
    assert not list(stick.iterdir())


def test_failed_read_back_leaves_the_earlier_export_usable(repository, gateway, stick, loaded, monkeypatch):
    repository.roll_out("maps", "meters", "2", NEW)
    before = set(stick.rglob("pieces/*/*"))

    def lose_a_piece(folder):
        os.truncate(min(set(stick.rglob("pieces/*/*")) - before), 1)

    monkeypatch.setattr(exporting, "sync_file_system", lose_a_piece)
    with pytest.raises(FleetError, match="use another stick"):
        export_stick(repository, stick)
    import_stick(stick, gateway.locations)
    assert gateway.install() == {"meters": OLD}


def test_export_removes_nothing_from_a_folder_that_it_did_not_create(repository, stick):
    repository.roll_out("maps", "meters", "1", OLD)
    copy = shutil.copytree(repository.folder, stick / FOLDER_NAME)
    before = files_in(copy)
    with pytest.raises(FleetError, match="was not created by `gateway fleet export`"):
        export_stick(repository, stick)
    assert files_in(copy) == before


@pytest.mark.integration
@pytest.mark.skipif(os.geteuid() != 0, reason="only root acts as another user")
def test_a_folder_that_only_root_reads_is_copied_for_the_agents_user(loaded):
    loaded.chmod(0o700)
    (loaded / "pieces" / "link").symlink_to(loaded / "README.txt")
    with tempfile.TemporaryDirectory() as state:
        locations = Locations.from_state_dir(Path(state))
        locations.agent.mkdir()
        for folder in (state, locations.agent):
            os.chown(folder, 65534, 65534)
        with readable_by_agent(loaded, locations) as copy:
            assert files_in(loaded).items() - files_in(copy).items() == {
                ("README.txt", exporting.README_TEXT),
                ("pieces/link", str(loaded / "README.txt")),
            }
            assert {path.stat().st_uid for path in copy.rglob("*")} == {65534}
        assert not list(locations.agent.iterdir())
