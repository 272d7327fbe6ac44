"""A file or directory that the service's user may not read is never taken for a missing or empty one."""

import asyncio
import errno
import os
import socket
from contextlib import nullcontext
from datetime import UTC
from types import SimpleNamespace

import pytest

from drivers.can.bus.network_interface import read_interface
from drivers.can.j1939 import protocol as j1939
from drivers.dnp3.serving.file_server import GROUP, FileServer
from drivers.dnp3.wire import files
from drivers.dnp3.wire.objects import sized_objects
from drivers.dnp3.wire.terms import Function
from drivers.folder import source as folder_source
from drivers.modbus.tools.importing.draft_builder import DraftBuilder
from drivers.modbus.tools.importing.homeassistant_files import HomeAssistantFiles
from drivers.s7.tools.importing.importer import _Importer
from gateway.aio.transport import serial
from gateway.api import certificates
from gateway.api.management.editor.configuration_secrets import SecretsResource
from gateway.api.request import ApiError
from gateway.cluster.cli import site_certificates, store
from gateway.config.keys import zones
from gateway.config.load import check
from gateway.config.mapfiles import cases
from gateway.config.mapfiles.maps import SITE_MAPS_DIRECTORY
from gateway.core.errors import ConfigError, GatewayError, LinkError
from gateway.disk.audit.reading import newest_lines
from gateway.features.backup import objects
from gateway.fleet.agent.sticks import Sticks
from gateway.fleet.errors import FleetError
from gateway.fleet.installer.housekeeping import remove_unused_files
from gateway.fleet.installer.maps_update import FLEET_DIRECTORY, MANUAL_EDIT_SUFFIX, MapsUpdate
from gateway.fleet.locations import Locations
from gateway.fleet.releases.building import describe_driver
from gateway.fleet.repository.copying import copy_repository
from gateway.fleet.repository.published import PENDING, read_published
from gateway.fleet.repository.versions import remove_unused
from gateway.fleet.stick.exporting import _folder_on
from gateway.fleet.stick.folder import FOLDER_NAME, TIMESTAMP, update_folder
from gateway.fleet.stick.reports import REPORTS, read_reports
from gateway.fleet.trust.verify import trusted_root
from gateway.pipeline.plan.kinds import kinds
from tests.drivers.folder.source_rig import Intake, run_until, write
from tests.fleet.repositories import SignedRepository
from tests.support.unprivileged import denied


def write_site(folder, pattern):
    (folder / "devices/hall").mkdir(parents=True)
    (folder / "devices/hall/one.yaml").write_text("scan: {hall: 1s}\n")
    (folder / "gateway.yaml").write_text(
        f"version: 1\ngateway: {{name: gw1}}\ninclude: ['{pattern}']\n"
        "devices: {meter: {host: '127.0.0.1:502', unit: 1, use: eastron-sdm630}}\n"
    )
    assert check(folder, kinds()).warnings == ()


@pytest.mark.parametrize("mode", [0, 0o100])
@pytest.mark.parametrize(
    ("pattern", "name"),
    [
        ("devices/*/*.yaml", "devices/yard"),
        ("devices/**/*.yaml", "devices/hall/line"),
        ("devices/hall/*.yaml", "devices/hall"),
        ("devices/hall/*.yaml", SITE_MAPS_DIRECTORY),
    ],
)
def test_site_starts_and_names_the_directory_that_it_cannot_search(tmp_path, pattern, name, mode):
    write_site(tmp_path, pattern)
    (tmp_path / name).mkdir(exist_ok=True)
    with denied(tmp_path / name, mode):
        site = check(tmp_path, kinds()).site
        assert site.sources.is_unchanged()
    (warning,) = site.left_out
    assert f"{tmp_path / name}, which cannot be read" in warning
    assert not site.sources.is_unchanged(), "a reload would keep the warning"


@pytest.mark.parametrize("name", ["credentials", "lost+found"])
def test_directories_of_root_cause_no_warning(tmp_path, name):
    write_site(tmp_path, "*/*/*.yaml")
    (tmp_path / name).mkdir()
    with denied(tmp_path / name):
        report = check(tmp_path, kinds())
    assert (report.errors, report.warnings) == ((), ())


def test_certificate_authority_is_not_replaced(tmp_path):
    certificates.prepare(tmp_path, [])
    authority = (tmp_path / certificates.AUTHORITY).read_bytes()
    with (
        denied(tmp_path / certificates.AUTHORITY_KEY),
        pytest.raises(certificates.CertificateError, match="cannot read"),
    ):
        certificates.prepare(tmp_path, ["another.example"])
    assert (tmp_path / certificates.AUTHORITY).read_bytes() == authority


def test_audit_log_is_not_shown_as_empty(tmp_path):
    assert list(newest_lines(tmp_path / "missing", "commands")) == []
    with denied(tmp_path), pytest.raises(PermissionError):
        list(newest_lines(tmp_path, "commands"))


def test_backup_does_not_omit_objects(tmp_path):
    (tmp_path / "objects/ab").mkdir(parents=True)
    with denied(tmp_path / "objects/ab"):
        assert objects.size_of(tmp_path) == objects.UNKNOWN
        with pytest.raises(objects.BackupError, match="objects/ab"):
            objects.copy_objects(None, tmp_path)


def test_secrets_of_the_console_are_not_shown_as_missing(tmp_path):
    secrets = SecretsResource(tmp_path, tmp_path, worker=None, apply=None)
    with denied(tmp_path), pytest.raises(ApiError, match="cannot list"):
        secrets._views(tmp_path, "console")


def test_serial_adapters_are_not_reported_as_unplugged(tmp_path, monkeypatch):
    monkeypatch.setattr(serial, "BY_ID", tmp_path)
    with denied(tmp_path):
        assert "no permission" in serial._describe_ports()


def test_fallback_to_utc_is_logged(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(zones, "LOCALTIME_PATH", tmp_path / "localtime")
    assert (zones.load_zone(None), caplog.text) == (UTC, "")
    with denied(tmp_path):
        assert zones.load_zone(None) == zones.load_zone(None) == UTC
    assert caplog.text.count("cannot read the machine's time zone") == 1


def test_dnp3_master_is_told_that_permission_is_denied(tmp_path):
    async def read(work):
        return work()

    (tmp_path / "log").touch()
    server = FileServer({"log": tmp_path / "log"}, read=read, fragment_size=2048)
    request = sized_objects(GROUP, 3, files.encode(files.Command("log", files.Mode.READ)))
    with denied(tmp_path / "log"):
        (response,) = asyncio.run(server.respond(Function.OPEN_FILE, [request]))
    assert (
        files.decode(response.variation, response.columns[0][0]).status == files.FileStatus.PERMISSION_DENIED
    )


def test_folder_source_reports_a_denied_link_until_it_can_follow_it(tmp_path, monkeypatch):
    monkeypatch.setattr(folder_source, "POLL_INTERVAL_S", 0.001)
    (tmp_path / "private").mkdir()
    write(tmp_path / "private/target", "1", at=100)
    write(tmp_path / "good", "2", at=200)
    (tmp_path / "link").symlink_to(tmp_path / "private/target")
    intake, errors = Intake(), []

    def has_recovered(source):
        if intake.got and not errors:
            errors.append(source.last_error)
            (tmp_path / "private").chmod(0o700)
        return len(intake.got) == 2 and not source.last_error

    with denied(tmp_path / "private"):
        asyncio.run(run_until(tmp_path, intake, has_recovered))
    assert errors == [f"{tmp_path}: cannot follow a symbolic link: Permission denied"]
    assert [name for name, *_ in intake.got] == ["good", "link"]


def write_repository(folder):
    for name in ("metadata", "pieces/ab", REPORTS):
        (folder / name).mkdir(parents=True)
    (folder / TIMESTAMP).touch()


@pytest.mark.parametrize("name", [FOLDER_NAME, f"{FOLDER_NAME}/metadata"])
def test_stick_is_not_reported_as_empty(tmp_path, name):
    write_repository(tmp_path / FOLDER_NAME)
    with denied(tmp_path / name), pytest.raises(FleetError, match=f"{name}: Permission denied"):
        update_folder(tmp_path)


def test_reports_on_a_stick_are_not_taken_for_missing(tmp_path):
    write_repository(tmp_path)
    with denied(tmp_path / REPORTS):
        assert read_reports(tmp_path).faults == (f"cannot read {tmp_path / REPORTS}: Permission denied",)


def test_incomplete_copy_of_a_repository_is_not_published(tmp_path):
    write_repository(tmp_path / "ours")
    with denied(tmp_path / "ours/pieces/ab"), pytest.raises(FleetError, match="ab: Permission denied"):
        copy_repository(tmp_path / "ours", str(tmp_path / "copy"))
    assert not (tmp_path / "copy" / TIMESTAMP).exists()


def test_wheels_of_a_driver_are_not_omitted(tmp_path):
    with denied(tmp_path), pytest.raises(FleetError, match="Permission denied"):
        describe_driver(tmp_path, tmp_path / "work")


def test_cases_of_a_site_are_not_skipped(tmp_path):
    assert cases.case_files(tmp_path) == []
    (tmp_path / cases.DIRECTORY).mkdir()
    with denied(tmp_path / cases.DIRECTORY), pytest.raises(ConfigError, match="Permission denied"):
        cases.case_files(tmp_path)


def test_cluster_commands_name_an_unreadable_directory(tmp_path, monkeypatch):
    snapshots = tmp_path / store.DIRECTORY / "snapshots"
    snapshots.mkdir(parents=True)
    monkeypatch.setattr(store, "call", lambda *_, **__: None)
    with denied(snapshots):
        with pytest.raises(GatewayError, match="snapshots: Permission denied"):
            store.save_snapshot(tmp_path / "copy", tmp_path)
        with pytest.raises(GatewayError, match="snapshots: Permission denied"):
            site_certificates._stems_with_certificates(snapshots, "ca")


@pytest.mark.parametrize("read", [read_published, trusted_root])
def test_roots_are_not_taken_for_missing(tmp_path, read):
    write_repository(tmp_path)
    with denied(tmp_path / "metadata"), pytest.raises(FleetError, match="metadata: Permission denied"):
        read(tmp_path)


def test_installer_names_the_directories_that_it_cannot_search(tmp_path, caplog):
    locations, copies = (
        Locations.from_state_dir(tmp_path),
        tmp_path / f"{FLEET_DIRECTORY}{MANUAL_EDIT_SUFFIX}",
    )
    machine = SimpleNamespace(locations=locations, home=tmp_path, user=SimpleNamespace(acting=nullcontext))
    for folder in (copies, locations.unpacked_dir):
        folder.mkdir(parents=True)
    with denied(copies), denied(locations.unpacked_dir):
        MapsUpdate(machine).saved_copies("meters", None)
        remove_unused_files(machine, SimpleNamespace(record=SimpleNamespace(sides=list)))
    assert [record.reason for record in caplog.records] == [
        f"cannot read {folder}: Permission denied" for folder in (copies, locations.unpacked_dir)
    ]


@pytest.mark.parametrize("name", ["", "sda1", f"sda1/{FOLDER_NAME}"])
def test_agent_logs_an_unreadable_stick_once(tmp_path, caplog, name):
    locations = Locations.from_state_dir(tmp_path)
    sticks = Sticks(SimpleNamespace(locations=locations), None, None)
    assert sticks._find() == []
    write_repository(locations.sticks / "sda1" / FOLDER_NAME)
    with denied(locations.sticks / name):
        assert sticks._find() == sticks._find() == []
    (record,) = caplog.records
    assert record.reason == f"cannot read {locations.sticks / name}: Permission denied"


def test_export_and_reports_name_an_unreadable_update_folder_and_no_other(tmp_path):
    folder = tmp_path / "moved" / FOLDER_NAME
    write_repository(folder)
    (tmp_path / "private").mkdir()
    with denied(tmp_path / "private"):
        assert (_folder_on(tmp_path).name, read_reports(tmp_path).faults) == (FOLDER_NAME, ())
    with denied(folder):
        assert read_reports(tmp_path).faults == (f"cannot read {folder}: Permission denied",)
        with pytest.raises(FleetError, match=f"{FOLDER_NAME}: Permission denied"):
            _folder_on(tmp_path)


def test_home_assistant_import_names_an_unreadable_directory(tmp_path):
    file = str(tmp_path / "configuration.yaml")
    builder = DraftBuilder("Home Assistant", file)
    for name in ("hall", ".hidden"):
        (tmp_path / "hubs" / name).mkdir(parents=True)
    with denied(tmp_path / "hubs/hall"), denied(tmp_path / "hubs/.hidden"):
        assert not list(HomeAssistantFiles(file, builder)._yaml_files(tmp_path / "hubs", None))
    (remark,) = builder.draft.remarks
    assert "hubs/hall': Permission denied" in remark.text


def test_s7_import_names_an_unreadable_directory(tmp_path):
    importer = _Importer("plant.db", None, keeps_arrays=False)
    (tmp_path / "motors").mkdir()
    with denied(tmp_path / "motors"):
        importer.load_types(tmp_path, None)
    (remark,) = importer.draft.remarks
    assert "motors: Permission denied" in remark.text


def test_can_interface_is_not_reported_as_missing(monkeypatch):
    def restricted(*_arguments):
        raise OSError(errno.EAFNOSUPPORT, os.strerror(errno.EAFNOSUPPORT))

    monkeypatch.setattr(socket, "socket", restricted)
    with pytest.raises(LinkError, match=r"cannot query can77: .*AF_NETLINK"):
        read_interface("can77")


def test_j1939_name_does_not_change_silently(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(j1939, "_MACHINE", tmp_path / "machine-id")
    j1939.default_name("bus")
    with denied(tmp_path):
        j1939.default_name("bus")
    assert caplog.text.count("cannot read the machine ID") == 1


def test_repository_names_unreadable_keys_changes_and_pieces(tmp_path):
    repository = SignedRepository(tmp_path / "fleet")
    pending, pieces, unrelated = (
        repository.folder / PENDING,
        repository.folder / "pieces/ab",
        repository.keys / "lost+found",
    )
    for folder in (pending, pieces, unrelated):
        folder.mkdir(parents=True, exist_ok=True)
    with denied(unrelated), repository.editing() as editor:
        editor.require_keys("maps")
    with (
        denied(repository.keys),
        repository.editing() as editor,
        pytest.raises(FleetError, match="keys: Permission denied"),
    ):
        editor.require_keys("maps")
    with denied(pending), pytest.raises(FleetError, match=f"{PENDING}: Permission denied"):
        read_published(repository.folder)
    with (
        denied(pieces),
        repository.editing() as editor,
        pytest.raises(FleetError, match="ab: Permission denied"),
    ):
        remove_unused(editor)
