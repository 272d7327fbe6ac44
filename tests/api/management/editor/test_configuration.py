"""The configuration API on real files. Only the reload is faked."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
import warnings
from collections.abc import Callable, Mapping
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import msgspec
import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.tasks.threads import Worker
from gateway.api.management.auth.access_log import AccessLog
from gateway.api.management.editor.configuration_confirmed import draft_store
from gateway.api.management.editor.configuration_drafts import DraftSecrets
from gateway.api.management.editor.configuration_files import ConfigurationFiles
from gateway.api.management.editor.configuration_setup import configuration_resource
from gateway.api.management.router import Router
from gateway.api.request import Caller, Request
from gateway.api.users.store import Role
from gateway.disk.audit.access import AccessAudit
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.plan.trial.config_dry_run import ConfigDryRunResult, dry_run_config
from tests.api.roles import RIGHTS
from tests.change.fake_gateway import FakeGateway

ROOT = Path(__file__).parents[4]
SITE = "version: 1\ngateway: {name: gw}  # ours\ninclude: more/*.yaml\n"
MORE = "scan: {fast: 1s}\n"


class Rig:
    """The configuration routes, called with the engineer role."""

    def __init__(self, folder: Path) -> None:
        self.home, self.state = folder / "etc", folder / "state"
        (self.home / "more").mkdir(parents=True)
        (self.home / "gateway.yaml").write_text(SITE)
        (self.home / "more" / "scan.yaml").write_text(MORE)
        clock, worker = SystemClock(), Worker("test")
        self.gateway = FakeGateway(self.home, self.state, clock)
        ports = self.gateway.configuration_ports(self.dry_run)
        log = AccessLog(AccessAudit(RealFileSystem(), self.state / "audit"), clock=clock, worker=worker)
        files = ConfigurationFiles(ports.filesystem, self.home, self.state)
        resource = configuration_resource(ports, lambda: files, worker=worker, log=log)
        self.router = Router(resource.routes())

    async def dry_run(self, files: Mapping[str, bytes | None]) -> ConfigDryRunResult:
        instead = {self.home / name: data for name, data in files.items()}
        return dry_run_config(self.home, instead, state=self.state).relative_to(self.home)

    def request(
        self, method: str, path: str, body: object = None, *, if_match: str = "", user: str = "erik"
    ) -> tuple[int, Any, dict[str, str]]:
        data = b"" if body is None else msgspec.json.encode(body)
        caller = Caller(name=user, role=Role.ENGINEER)
        request = Request(caller=caller, method=method, path=f"/config{path}", body=data, if_match=if_match)
        response = asyncio.run(self.router.respond(request))
        decoded = msgspec.json.decode(response.body) if response.body else None
        return response.code, decoded, dict(response.headers)


@pytest.fixture
def rig(tmp_path: Path) -> Rig:
    return Rig(tmp_path)


def test_files_are_listed_and_read(rig: Rig) -> None:
    code, body, headers = rig.request("GET", "")
    assert (code, [file["name"] for file in body["files"]]) == (200, ["gateway.yaml", "more/scan.yaml"])
    assert headers["ETag"] == f'"{body["digest"]}"'
    code, body, headers = rig.request("GET", "/files/more/scan.yaml")
    assert (code, body["text"], headers["ETag"]) == (200, MORE, f'"{body["digest"]}"')
    assert rig.request("GET", "/files/..%2Fstate%2Faudit")[0] == 404


def test_errors_have_line_numbers_even_in_new_files(rig: Rig) -> None:
    files = {"more/new.yaml": "scan:\n  slow: soon\n"}
    code, body, _ = rig.request("POST", "/check", {"files": files})
    assert code == 422
    (error,) = body["faults"]
    assert (error["file"], error["line"], error["column"]) == ("more/new.yaml", 2, 9)
    code, body, _ = rig.request("POST", "/check", {"files": {"more/scan.yaml": None}})
    assert code == 200, body
    assert list(rig.home.rglob("*.yaml")) == [rig.home / "gateway.yaml", rig.home / "more" / "scan.yaml"]


def test_concurrent_change_is_rejected_with_both_versions(rig: Rig) -> None:
    digest = rig.request("GET", "/files/more/scan.yaml")[1]["digest"]
    etag = rig.request("GET", "")[2]["ETag"]
    (rig.home / "more" / "scan.yaml").write_text("scan: {fast: 3s}\n")
    change = {"files": {"more/scan.yaml": "scan: {fast: 2s}\n"}, "based_on": {"more/scan.yaml": digest}}
    code, body, _ = rig.request("POST", "/apply", change)
    assert (code, body["conflicts"][0]["text"]) == (409, "scan: {fast: 3s}\n")
    assert rig.request("POST", "/apply", {"files": change["files"]}, if_match=etag)[0] == 409
    code, body, headers = rig.request(
        "POST", "/apply", {"files": change["files"]}, if_match=rig.request("GET", "")[2]["ETag"]
    )
    assert (code, body["files"], headers["Connection"]) == (202, ["more/scan.yaml"], "close")
    assert rig.request("POST", "/apply", change)[0] == 409  # a change is pending confirmation
    assert rig.request("POST", "/rollback", {})[0] == 204
    assert (rig.home / "more" / "scan.yaml").read_text() == "scan: {fast: 3s}\n"
    assert rig.gateway.reloads == 2


@pytest.mark.parametrize(
    "name",
    [
        "../x.yaml", "/etc/x.yaml", "more/../x.yaml", "x.txt", ".x.yaml", "credentials/x.yaml", "a\0.yaml",
        "a\nb.yaml", "\u202ex.yaml", "x" * 300 + ".yaml", "a//b.yaml", "", "linked/x.yaml", "link.yaml",
        "\ud800.yaml",
    ],
)  # fmt: skip
def test_names_outside_the_configuration_folder_are_rejected(rig: Rig, tmp_path: Path, name: str) -> None:
    (tmp_path / "elsewhere").mkdir()
    (tmp_path / "elsewhere" / "link.yaml").write_text("scan: {slow: 9s}\n")
    (rig.home / "linked").symlink_to(tmp_path / "elsewhere")
    (rig.home / "link.yaml").symlink_to(tmp_path / "elsewhere" / "link.yaml")
    data = {"files": {name.encode("utf-8", "replace").decode(): "scan: {slow: 8s}\n"}}
    code, body, _ = rig.request("POST", "/apply", data, if_match="*")
    assert code in {400, 422}, body
    assert (tmp_path / "elsewhere" / "link.yaml").read_text() == "scan: {slow: 9s}\n"
    assert sorted(path.name for path in (tmp_path / "elsewhere").iterdir()) == ["link.yaml"]


def test_large_files_are_rejected(rig: Rig) -> None:
    code, body, _ = rig.request("POST", "/check", {"files": {"gateway.yaml": "# x\n" * 2_500_000}})
    assert code == 413
    assert "found 10.0 MB, expected at most 4 MB: split it" in body["detail"]


def test_inline_secret_is_hidden_and_preserved(rig: Rig) -> None:
    (rig.home / "more" / "scan.yaml").write_text("# password: s3cret\n" + MORE)
    body = rig.request("GET", "/files/more/scan.yaml")[1]
    assert "s3cret" not in body["text"]
    files = {"more/scan.yaml": body["text"].replace("1s", "2s")}
    assert "s3cret" not in str(rig.request("POST", "/diff", {"files": files})[1])
    assert rig.request("POST", "/apply", {"files": files}, if_match="*")[0] == 202
    assert (rig.home / "more" / "scan.yaml").read_text() == "# password: s3cret\nscan: {fast: 2s}\n"


def test_earlier_revision_can_be_listed_and_restored(rig: Rig) -> None:
    assert len(rig.request("GET", "/revisions")[1]) == 1
    (rig.home / "gateway.yaml").write_text(SITE + "# by hand\n")
    newest, first = rig.request("GET", "/revisions")[1]
    assert (newest["number"], first["number"]) == (2, 1)
    body = rig.request("GET", "/revisions/1")[1]
    assert (body["files"][0]["removed"], body["texts"]) == (1, {"gateway.yaml": SITE})
    assert rig.request("POST", "/apply", {"revision": 1})[0] == 202
    assert (rig.home / "gateway.yaml").read_text() == SITE
    assert rig.request("GET", "/revisions/99")[0] == 404
    assert rig.request("GET", "/revisions/x")[0] == 404


def test_a_draft_that_a_confirmation_would_discard_is_not_accepted(rig: Rig) -> None:
    draft = {"files": {"gateway.yaml": "half"}, "based_on": {"gateway.yaml": "1"}}
    assert rig.request("POST", "/apply", {"files": {"more/scan.yaml": "{}"}}, if_match="*")[0] == 202
    assert rig.request("PUT", "/draft", draft)[0] == 409
    assert rig.request("PUT", "/draft", draft, user="anna")[0] == 204


def test_drafts_are_per_user(rig: Rig) -> None:
    draft = {"files": {"gateway.yaml": "half"}, "based_on": {"gateway.yaml": "1"}, "why": ""}
    assert rig.request("PUT", "/draft", draft)[0] == 204
    assert rig.request("GET", "/draft")[1] == {**draft, "secrets": [], "stamp": None}
    assert rig.request("GET", "/draft", user="anna")[0] == 404
    assert rig.request("PUT", "/draft", {"files": {}, "based_on": {}})[0] == 204
    assert rig.request("GET", "/draft")[0] == 404


@pytest.mark.parametrize("pattern", ["drafts/[0-9a-f]*", "drafts/secrets/*", "hidden.key", "reverted"])
def test_the_editor_opens_despite_a_damaged_file(
    rig: Rig, pattern: str, caplog: pytest.LogCaptureFixture
) -> None:
    draft = {"files": {"gateway.yaml": "half"}, "based_on": {"gateway.yaml": "1"}}
    assert rig.request("PUT", "/draft", draft)[0] == 204
    draft_store(RealFileSystem(), rig.state).save_secrets("erik", DraftSecrets(values={"broker": b"new"}))
    if pattern == "reverted":
        (rig.state / "configuration" / pattern).touch()
    (path,) = (rig.state / "configuration").glob(pattern)
    path.write_bytes(b"damaged")
    ConfigurationFiles(RealFileSystem(), rig.home, rig.state)  # as at a start
    for _ in range(2):
        code, body, _ = rig.request("GET", "")
        assert (code, body["has_draft"]) == (200, not pattern.startswith("drafts"))
    assert sum(f"{path}: is corrupt" in str(vars(record)) for record in caplog.records) == 1
    assert rig.request("PUT", "/draft", draft)[0] == 204
    assert rig.request("GET", "/draft")[1]["files"] == draft["files"]


def test_configuration_routes_require_the_engineer_role() -> None:
    needed = {role for route, role in RIGHTS.items() if " /config" in route}
    assert needed == {Role.ENGINEER}


def test_folder_without_write_permission_is_reported(tmp_path: Path) -> None:
    """Runs as an unprivileged user, because root can write everywhere."""
    with TemporaryDirectory() as folder:  # pytest's temporary folders are not accessible to other users
        config_dir = Path(folder) / "etc"
        (config_dir / "devices").mkdir(parents=True)
        for path in (config_dir / "devices", config_dir, Path(folder)):
            path.chmod(0o555)
        files = ConfigurationFiles(RealFileSystem(), config_dir, tmp_path / "state")
        assert f"has no write permission for {config_dir}: `sudo chgrp" in _call_unprivileged(files.read_only)
        config_dir.chmod(0o777)
        assert _call_unprivileged(files.read_only) == ""
        assert "has no write permission" in _call_unprivileged(lambda: files.read_only("devices/oven.yaml"))
        Path(folder).chmod(0o755)


@pytest.mark.integration
def test_read_only_mount_is_reported(tmp_path: Path) -> None:
    """`ProtectSystem=strict` creates such a mount."""
    config_dir = tmp_path / "etc"
    config_dir.mkdir()
    program = (
        "import sys; from pathlib import Path; from gateway.disk.filesystem import RealFileSystem; "
        "from gateway.api.management.editor.configuration_files import ConfigurationFiles; "
        "print(ConfigurationFiles(RealFileSystem(), *map(Path, sys.argv[1:])).read_only())"
    )
    mounted = 'mount --bind "$1" "$1" && mount -o remount,ro,bind "$1" || exit 9; shift; exec "$@"'
    prefix = ["unshare", "--mount", "--map-root-user", "sh", "-c", mounted, "sh", str(config_dir)]
    command = [sys.executable, "-c", program, str(config_dir), str(tmp_path / "state")]
    done = subprocess.run([*prefix, *command], capture_output=True, text=True, check=False, cwd=ROOT)
    if done.returncode in {1, 9} and ("unshare" in done.stderr or "mount" in done.stderr):
        pytest.skip(f"this machine lets nobody mount: {done.stderr.strip()}")
    assert f"{config_dir} is read-only for the gateway: allow it with `ReadWritePaths" in done.stdout, (
        done.stderr
    )


def _call_unprivileged(work: Callable[[], str]) -> str:
    reading, writing = os.pipe()
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)  # the child does not depend on other threads
        child = os.fork()
    if not child:
        try:
            if os.getuid() == 0:
                os.setgid(65534)
                os.setuid(65534)
            os.write(writing, work().encode())
        finally:
            os._exit(0)
    os.close(writing)
    with os.fdopen(reading) as pipe:
        text = pipe.read()
    assert os.waitpid(child, 0)[1] == 0
    return text
