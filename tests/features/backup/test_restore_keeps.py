"""A restore keeps files that the backup lacks, checks the result before switching, and lists
what is missing.
"""

from __future__ import annotations

import json
import os
import pwd
import shutil
import socket
import tempfile
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest
from click.testing import CliRunner

from gateway.api import certificates
from gateway.api.management.job import EndedJob
from gateway.cli.main import cli
from gateway.core.errors import GatewayError
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import RESTORE_RESULT
from gateway.features.backup import swap
from gateway.features.backup.api import RestoreRequest, write_request
from gateway.features.backup.archive import ArchiveWriter, BackupError
from gateway.features.backup.contents import read_contents
from gateway.features.backup.machine import service_user
from gateway.features.backup.restore import CannotStartError, Check
from gateway.features.backup.restore_at_start import restore_at_start
from tests.features.backup.backup_rig import BROKER, MINIMAL_CONFIG, Box, Machine

KEY = "-----BEGIN PRIVATE KEY-----\n"
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root restores owners")
with_and_without_in_place = pytest.mark.parametrize("in_place", [False, True])


@pytest.fixture
def old(tmp_path: Path) -> Machine:
    return Machine(tmp_path / "old")


@pytest.fixture
def spare(tmp_path: Path) -> Machine:
    return Machine(tmp_path / "spare")


def accounts(kind: str, **entries: str) -> dict[str, str]:
    document = {"version": 1, kind: {name: {"role": "viewer", "key": key} for name, key in entries.items()}}
    return {f"state/{kind}.json": json.dumps(document)}


LEFT_OUT = {
    "config/certs/password": "named by the configuration",
    "config/certs/unnamed.pem": KEY,
    "config/credentials/broker": "of root",
    "config/.git/HEAD": "history",
    "state/credentials/mail": "set in the console",
    "state/opcua/mes/own/key.pem": KEY,
    "state/patients/beds": "personal",
    "state/journal/documents/main/1": "an undelivered document" * 50_000,
    "state/fleet-server/records.sqlite": "the registry",
    "state/fleet-server/authority.pem": "its certificate",
    "state/configuration/revisions/000001": "an earlier configuration",
    **accounts("users", anna="1"),
    **accounts("tokens", historian="1"),
}


@with_and_without_in_place
@pytest.mark.parametrize("existed", [True, False], ids=["older than the backup", "newer"])
def test_restore_on_the_same_gateway_keeps_files_that_the_backup_lacks(
    old: Machine, *, in_place: bool, existed: bool
) -> None:
    site = {"config/gateway.yaml": BROKER % "certs/password", "config/certs/ca.pem": "then"}
    old.write(site | (LEFT_OUT if existed else {}))
    file = old.save()
    newer = ["config/new.yaml", "config/certs/new.yaml", "state/configuration/change/pending"]
    old.write(LEFT_OUT | dict.fromkeys([*newer, "config/certs/ca.pem"], "now"))
    (old.config / "certs/password").chmod(0o600)
    done = old.restore(file, in_place=in_place)
    assert old.read(*LEFT_OUT, *site) == LEFT_OUT | site
    assert (old.config / "certs/password").stat().st_mode & 0o777 == 0o600
    assert not [name for name in newer if (old.base_dir / name).exists()]
    assert (done.missing, done.warnings) == ((), ())


def test_a_kept_key_keeps_its_certificate(old: Machine) -> None:
    certificates.prepare(old.config, ["then"])
    file = old.save()
    for path in old.config.glob("*.pem"):
        path.unlink()
    certificates.prepare(old.config, ["now"])
    renewed = old.read("config/server.pem", "config/server.key")
    old.restore(file)
    assert old.read(*renewed) == renewed


def test_symlink_to_a_secrets_directory_stays_a_symlink(old: Machine) -> None:
    old.write({"vault/password": "secret", "config/gateway.yaml": BROKER % "secrets/password"})
    (old.config / "secrets").symlink_to(old.base_dir / "vault")
    old.restore(old.save())
    assert (old.config / "secrets").readlink() == old.base_dir / "vault"


def test_accounts_are_merged_and_restored_access_is_reported(old: Machine) -> None:
    old.write(accounts("users", anna="1", fired="1") | accounts("tokens", leaked="1", rotated="1"))
    file = old.save(with_secrets=True)
    old.write(accounts("users", anna="2", hired="1") | accounts("tokens", rotated="2", new="1"))
    preview = read_contents(
        file, "", on_progress=lambda _done, _size: None, state=old.state, config=old.config
    ).warnings
    done = old.restore(file)
    for expected in (
        accounts("users", anna="1", fired="1", hired="1"),
        accounts("tokens", leaked="1", rotated="2", new="1"),
    ):
        [(name, text)] = expected.items()
        assert json.loads(old.read(name)[name]) == json.loads(text)
    assert sorted(preview) == sorted(done.warnings)
    assert [line.partition(": ")[2].partition(".")[0] for line in done.warnings] == [
        "fired",
        "anna",
        "leaked",
        "rotated",
    ]
    assert "stays withdrawn" in done.warnings[-1]


def test_revoked_token_stays_revoked_unless_the_newer_state_is_gone(tmp_path: Path) -> None:
    box, file = Box(tmp_path / "old"), tmp_path / "backup"
    box.fill(batches=1)
    tokens = box.state / "tokens.json"
    tokens.write_text(*accounts("tokens", leaked="1", kept="1").values())
    box.save(file, with_secrets=True)
    tokens.write_text(*accounts("tokens", kept="1").values())
    (warning,) = box.restore(file, force=True).warnings
    assert warning.endswith("stays withdrawn for these tokens: leaked")
    assert list(json.loads(tokens.read_text())["tokens"]) == ["kept"]
    (warning,) = Box(tmp_path / "new").restore(file).warnings
    assert "these tokens get access from the backup: kept, leaked." in warning


def test_callers_that_get_access_are_named(old: Machine, spare: Machine) -> None:
    def write(token: str, *names: str) -> None:
        callers = {name: {"token_file": f"{name}.token"} for name in names}
        text = json.dumps({"version": 1, "gateway": {"name": "gw"}, "http": {"commands": callers}})
        old.write(
            {
                "config/gateway.yaml": text,
                "config/hmi.token": token,
                "config/mes.token": "1",
                "config/erp.token": "1",
            }
        )

    write("1", "erp", "hmi", "mes")
    file = old.save(with_secrets=True)
    write("2", "erp", "hmi")
    (warning,) = old.restore(file).warnings
    assert "from the backup: http.commands.hmi.token_file, http.commands.mes." in warning
    (warning,) = spare.restore(file).warnings
    assert "from the backup: http.commands.erp, http.commands.hmi, http.commands.mes." in warning


def test_inline_secrets_are_restored_only_on_the_same_gateway(old: Machine, spare: Machine) -> None:
    text = MINIMAL_CONFIG + "notify: {to: {chat: {webhook: 'https://chat.example/hooks/%s'}}}\n"
    old.write({"config/gateway.yaml": text % "T0PSECRET"})
    spare.write({"config/gateway.yaml": text.replace("name: gw", "name: other") % "OTHER"})
    file = old.save()
    assert old.restore(file).missing == ()
    assert (old.config / "gateway.yaml").read_text() == text % "T0PSECRET"
    [missing] = spare.restore(file).missing
    assert "notify.to.chat.webhook" in missing
    assert "OTHER" not in (spare.config / "gateway.yaml").read_text()


@pytest.mark.parametrize("with_secrets", [False, True])
def test_restore_on_a_replacement_lists_the_missing_secrets(
    old: Machine, spare: Machine, *, with_secrets: bool
) -> None:
    secrets = {
        "state/credentials/mail": "secret",
        "state/console-files/authority.key": KEY,
        "state/fleet-server/records.sqlite": "the registry",
        "state/fleet-server/server.pem": "useless without its key",
    }
    identity = '{"gateway": "gw", "group": "all", "encryption_key": "ab"}'
    old.write(secrets | {"state/fleet-updates/identity.json": identity})
    missing = "\n".join(spare.restore(old.save(with_secrets=with_secrets)).missing)
    assert "the fleet identity" in missing
    for description in ("credentials/mail", "the console's certificate", "the fleet (its"):
        assert (description in missing) != with_secrets
    assert [(spare.base_dir / name).exists() for name in secrets] == [with_secrets] * len(secrets)


@pytest.mark.parametrize("options", [[], ["--with-secrets"]])
def test_fleet_server_backup_without_secrets_warns(
    old: Machine, options: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gateway.features.backup.cli.NICE", 0)
    old.write({"state/fleet-server/records.sqlite": "the registry"})
    args = [
        "backup",
        str(old.base_dir / "b"),
        "--config",
        str(old.config),
        "--state",
        str(old.state),
        *options,
    ]
    output = CliRunner().invoke(cli, args, catch_exceptions=False).output
    assert ("cannot restore the fleet" in output) == (not options)


def test_console_restores_root_credentials_into_the_state_directory(old: Machine, spare: Machine) -> None:
    old.write({"config/credentials/broker": "of root", "state/credentials/broker": "hidden by it"})
    spare.restore(old.save(with_secrets=True), in_place=True)
    assert (spare.state / "credentials/broker").read_text() == "of root"


def test_a_rename_that_fails_is_rolled_back(
    old: Machine, spare: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Refusing(RealFileSystem):
        def rename(self, source: Path, target: Path) -> None:
            if source.name == "journal":
                raise PermissionError(13, "Permission denied", str(source))
            super().rename(source, target)

    old.write({"config/more.yaml": "", "state/audit/b.jsonl": ""})
    before = spare.files()
    monkeypatch.setattr(swap, "_files", Refusing())
    with pytest.raises(BackupError, match="Permission denied: nothing was changed"):
        spare.restore(old.save())
    assert spare.files() == before


@pytest.mark.integration
def test_a_console_restore_that_would_not_start_changes_nothing(old: Machine, spare: Machine) -> None:
    old.write({"config/gateway.yaml": BROKER % "credential:broker", "state/credentials/broker": "secret"})
    before = spare.files()
    write_request(spare.state, RestoreRequest(backup=str(old.save()), by="anna"))
    restore_at_start(spare.config, spare.state)
    after = spare.files()
    ended = msgspec.json.decode(after.pop(spare.state / RESTORE_RESULT), type=EndedJob)
    assert after == before
    assert ended.state == "failed"
    assert f"{spare.config}/gateway.yaml:4" in ended.lines[-1]
    assert "credential:broker" in ended.lines[-1]


@pytest.mark.integration
@with_and_without_in_place
def test_start_check_uses_the_restored_files(old: Machine, *, in_place: bool) -> None:
    text = (
        BROKER % "credential:broker" + f"include: [parts/**/*.yaml, ../shared.yaml, {old.config}/more.yaml]\n"
    )
    parts = {"config/parts/a/b.yaml": "scan: {a: 1s}\n", "config/more.yaml": "scan: {b: 1s}\n"}
    old.write(
        {
            "config/gateway.yaml": text,
            "shared.yaml": "scan: {c: 1s}\n",
            "state/credentials/broker": "s",
            **parts,
        }
    )
    file = old.save()
    shutil.rmtree(old.config / "parts")
    old.write({"config/more.yaml": "broken: [", "config/parts/c.yaml": "broken: ["})
    assert old.restore(file, in_place=in_place, check=Check.STARTS).errors == ()


@pytest.mark.integration
def test_an_unusable_lookup_table_is_restored_with_a_warning(old: Machine) -> None:
    documents = """documents:
  sources: {his: {driver: hl7, listen: "127.0.0.1:2575"}}
  destinations: {lab: {driver: hl7, host: "127.0.0.1:2576"}}
  routes: [{from: his, to: lab, edit: [{lookup: {PV1-3.1: wards.csv}}]}]
"""
    old.write({"config/gateway.yaml": MINIMAL_CONFIG + documents})
    (table := old.config / "wards.csv").write_bytes(content := "old,new\nS,Süd\n".encode("cp1252"))
    file = old.save()
    table.unlink()
    done = old.restore(file, check=Check.STARTS)
    assert (done.errors, table.read_bytes()) == ((), content)
    cause = f"lookup wards.csv will wait: cannot read {table}: found text that is not UTF-8"
    assert any(cause in warning for warning in done.warnings), done.warnings


@pytest.mark.integration
def test_restore_command_accepts_missing_secrets_but_rejects_other_errors(
    old: Machine, spare: Machine
) -> None:
    old.write({"config/gateway.yaml": BROKER % "credential:broker", "state/credentials/broker": "secret"})
    args = [
        "restore",
        str(old.save()),
        "--config",
        str(spare.config),
        "--state",
        str(spare.state),
        "--force",
    ]
    output = CliRunner().invoke(cli, args, catch_exceptions=False).output
    assert "still missing:\n  state/credentials/broker" in output
    assert "will not start until" in output
    old.write({"config/gateway.yaml": MINIMAL_CONFIG + "unknown: 1\n"})
    old.save()
    before = spare.files()
    assert "--no-check" in str(CliRunner().invoke(cli, args).exception)
    assert spare.files() == before
    assert CliRunner().invoke(cli, [*args, "--no-check"]).exit_code == 0


@pytest.mark.integration
def test_a_fleet_server_without_its_repository_is_reported(old: Machine, spare: Machine) -> None:
    old.write({"config/gateway.yaml": MINIMAL_CONFIG + "fleet: {server: {repository: ../repo}}\n"})
    [missing] = spare.restore(old.save(with_secrets=True), check=Check.STARTS).missing
    assert f"copy it to {spare.config}/../repo" in missing


@pytest.mark.integration
def test_an_address_in_use_stops_a_console_restore(old: Machine, spare: Machine) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        old.write({"config/gateway.yaml": MINIMAL_CONFIG.replace(":0", f":{other.getsockname()[1]}")})
        with pytest.raises(CannotStartError, match="http: cannot listen"):
            spare.restore(old.save(), check=Check.STARTS)


@pytest.fixture
def installed() -> Iterator[tuple[Machine, Machine]]:
    """Create two machines with the file owners that the package sets. `nobody` is the service user."""
    user = pwd.getpwnam("nobody")
    with tempfile.TemporaryDirectory() as folder:
        Path(folder).chmod(0o755)
        machines = Machine(Path(folder, "old")), Machine(Path(folder, "spare"))
        machines[0].write({"config/certs/password": "secret", "config/credentials/broker": "of root"})
        certs = machines[0].config / "certs"
        for machine in machines:
            for path in (machine.state, *machine.state.rglob("*"), certs, *certs.iterdir()):
                os.chown(path, user.pw_uid, user.pw_gid)
            os.chown(machine.config, 0, user.pw_gid)
            machine.config.chmod(0o775)
        for path in (certs, machines[0].config / "credentials"):
            path.chmod(0o700)
        yield machines


@pytest.mark.integration
@needs_root
@pytest.mark.parametrize("has_owners", [True, False], ids=["this release", "earlier releases"])
def test_owners_and_modes_are_restored(
    installed: tuple[Machine, Machine], monkeypatch: pytest.MonkeyPatch, *, has_owners: bool
) -> None:
    def rights(machine: Machine) -> dict[Path, tuple[int, int, int]]:
        paths = [path for path in machine.base_dir.rglob("*") if ".before-" not in str(path)]
        stats = {path.relative_to(machine.base_dir): path.stat() for path in paths}
        return {name: (status.st_uid, status.st_gid, status.st_mode) for name, status in stats.items()}

    old, spare = installed
    if not has_owners:
        finish = ArchiveWriter.finish
        monkeypatch.setattr(ArchiveWriter, "finish", lambda self, folders, _owners: finish(self, folders))
    spare.restore(old.save(with_secrets=True))
    assert rights(old).items() <= rights(spare).items()


@needs_root
@pytest.mark.integration
def test_start_check_runs_as_the_service_user(installed: tuple[Machine, Machine]) -> None:
    old, spare = installed
    if not service_user(spare.state).needs_switch:
        pytest.skip("the user nobody cannot run this Python")
    old.write({"config/gateway.yaml": BROKER % "credential:broker"})
    assert spare.restore(old.save(with_secrets=True), check=Check.STARTS).errors == ()
    old.write({"config/gateway.yaml": BROKER % "password", "config/password": "secret"})
    (old.config / "password").chmod(0o600)
    with pytest.raises(CannotStartError, match="cannot be read"):
        spare.restore(old.save(with_secrets=True), check=Check.REPAIRABLE)


@pytest.mark.integration
@needs_root
def test_service_user_cannot_make_the_check_run_as_root(
    installed: tuple[Machine, Machine], monkeypatch: pytest.MonkeyPatch
) -> None:
    state = installed[0].state
    monkeypatch.setattr("gateway.features.backup.machine.INSTALLED_STATE", state)
    state.chmod(0)
    assert service_user(state).needs_switch


@pytest.mark.integration
def test_a_new_machine_is_told_of_the_storage_ca_and_not_of_an_unset_cluster_ca(
    old: Machine, spare: Machine
) -> None:
    storage = 'cluster: {name: a, member: 1, members: {1: "127.0.0.1:7400"}}\nstorage: {}\n'
    old.write({"config/gateway.yaml": MINIMAL_CONFIG + storage})
    done = spare.restore(old.save(), check=Check.STARTS)
    assert [line for line in done.missing if "storage-files/authority.pem" in line]
    assert "cluster.ca" not in str(done.warnings)
    assert old.restore(old.save(), check=Check.STARTS).missing == ()


@pytest.mark.integration
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another user")
def test_backup_of_the_state_of_another_user_advises_sudo(old: Machine) -> None:
    old.state.chmod(0o700)
    os.seteuid(65534)
    try:
        with pytest.raises(GatewayError, match="Permission denied: no backup was made; try sudo"):
            old.save()
    finally:
        os.seteuid(0)
