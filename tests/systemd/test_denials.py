"""A file or directory that the service's user may not read is never taken for a missing or empty one."""

import asyncio
from datetime import UTC

import pytest

from drivers.dnp3.serving.file_server import GROUP, FileServer
from drivers.dnp3.wire import files
from drivers.dnp3.wire.objects import sized_objects
from drivers.dnp3.wire.terms import Function
from drivers.folder import source as folder_source
from gateway.aio.transport import serial
from gateway.api import certificates
from gateway.api.management.editor.configuration_secrets import SecretsResource
from gateway.api.request import ApiError
from gateway.cluster.cli import site_certificates, store
from gateway.config.keys import zones
from gateway.config.load import check
from gateway.config.mapfiles import cases
from gateway.config.mapfiles.maps import SITE_MAPS_DIRECTORY
from gateway.core.errors import ConfigError, GatewayError
from gateway.disk.audit.reading import newest_lines
from gateway.features.backup import objects
from gateway.fleet.errors import FleetError
from gateway.fleet.releases.building import describe_driver
from gateway.fleet.repository.copying import copy_repository
from gateway.fleet.stick.folder import FOLDER_NAME, TIMESTAMP, update_folder
from gateway.fleet.stick.reports import REPORTS, read_reports
from gateway.pipeline.plan.kinds import kinds
from tests.drivers.folder.source_rig import Intake, run_until, write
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
    secrets = SecretsResource(tmp_path, tmp_path, worker=None, take_over=None)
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
    monkeypatch.setattr(store, "change", lambda *_, **__: None)
    with denied(snapshots):
        with pytest.raises(GatewayError, match="snapshots: Permission denied"):
            store.save_snapshot(tmp_path / "copy", tmp_path)
        with pytest.raises(GatewayError, match="snapshots: Permission denied"):
            site_certificates._sites_with_certificates(snapshots)
