"""The API of the configuration, on real files; only what a reload does is left out."""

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
from gateway.aio.threads import Worker
from gateway.api.management.access_log import AccessLog
from gateway.api.management.configuration_files import ConfigurationFiles
from gateway.api.management.configuration_setup import configuration_resource
from gateway.api.management.router import Router
from gateway.api.request import Caller, Request
from gateway.api.users.store import Role
from gateway.disk.audit.access import AccessAudit
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.plan.trial import TrialResult, try_out
from tests.api.roles import RIGHTS
from tests.change.stand_in import StandIn

ROOT = Path(__file__).parents[3]
SITE = "version: 1\ngateway: {name: gw}  # ours\ninclude: more/*.yaml\n"
MORE = "scan: {fast: 1s}\n"


class Rig:
    """What engineers are served."""

    def __init__(self, folder: Path) -> None:
        self.home, self.state = folder / "etc", folder / "state"
        (self.home / "more").mkdir(parents=True)
        (self.home / "gateway.yaml").write_text(SITE)
        (self.home / "more" / "scan.yaml").write_text(MORE)
        clock, worker = SystemClock(), Worker("test")
        self.gateway = StandIn(self.home, self.state, clock)
        ports = self.gateway.configuration_ports(self.try_out)
        log = AccessLog(AccessAudit(RealFileSystem(), self.state / "audit"), clock=clock, worker=worker)
        files = ConfigurationFiles(ports.filesystem, self.home, self.state)
        made = configuration_resource(ports, lambda: files, worker=worker, log=log)
        self.router = Router(made.routes())

    async def try_out(self, files: Mapping[str, bytes | None]) -> TrialResult:
        instead = {self.home / name: data for name, data in files.items()}
        return try_out(self.home, instead, state=self.state).below(self.home)

    def ask(
        self, method: str, path: str, body: object = None, *, if_match: str = "", user: str = "erik"
    ) -> tuple[int, Any, dict[str, str]]:
        data = b"" if body is None else msgspec.json.encode(body)
        caller = Caller(name=user, role=Role.ENGINEER)
        request = Request(caller=caller, method=method, path=f"/config{path}", body=data, if_match=if_match)
        found = asyncio.run(self.router.answer(request))
        said = msgspec.json.decode(found.body) if found.body else None
        return found.code, said, dict(found.headers)


@pytest.fixture
def rig(tmp_path: Path) -> Rig:
    return Rig(tmp_path)


def test_files_are_listed_and_read(rig: Rig) -> None:
    code, said, headers = rig.ask("GET", "")
    assert (code, [one["name"] for one in said["files"]]) == (200, ["gateway.yaml", "more/scan.yaml"])
    assert headers["ETag"] == f'"{said["digest"]}"'
    code, said, headers = rig.ask("GET", "/files/more/scan.yaml")
    assert (code, said["text"], headers["ETag"]) == (200, MORE, f'"{said["digest"]}"')
    assert rig.ask("GET", "/files/..%2Fstate%2Faudit")[0] == 404


def test_faults_have_their_line_also_in_files_that_are_not_there_yet(rig: Rig) -> None:
    files = {"more/new.yaml": "scan:\n  slow: soon\n"}
    code, said, _ = rig.ask("POST", "/check", {"files": files})
    assert code == 422
    (fault,) = said["faults"]
    assert (fault["file"], fault["line"], fault["column"]) == ("more/new.yaml", 2, 9)
    code, said, _ = rig.ask("POST", "/check", {"files": {"more/scan.yaml": None}})
    assert code == 200, said
    assert list(rig.home.rglob("*.yaml")) == [rig.home / "gateway.yaml", rig.home / "more" / "scan.yaml"]


def test_what_changed_meanwhile_is_refused_with_both_versions(rig: Rig) -> None:
    digest = rig.ask("GET", "/files/more/scan.yaml")[1]["digest"]
    etag = rig.ask("GET", "")[2]["ETag"]
    (rig.home / "more" / "scan.yaml").write_text("scan: {fast: 3s}\n")
    wanted = {"files": {"more/scan.yaml": "scan: {fast: 2s}\n"}, "based_on": {"more/scan.yaml": digest}}
    code, said, _ = rig.ask("POST", "/apply", wanted)
    assert (code, said["conflicts"][0]["text"]) == (409, "scan: {fast: 3s}\n")
    assert rig.ask("POST", "/apply", {"files": wanted["files"]}, if_match=etag)[0] == 409
    code, said, headers = rig.ask(
        "POST", "/apply", {"files": wanted["files"]}, if_match=rig.ask("GET", "")[2]["ETag"]
    )
    assert (code, said["files"], headers["Connection"]) == (202, ["more/scan.yaml"], "close")
    assert rig.ask("POST", "/apply", wanted)[0] == 409  # one is on trial
    assert rig.ask("POST", "/rollback", {})[0] == 204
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
def test_names_that_lead_elsewhere_are_refused(rig: Rig, tmp_path: Path, name: str) -> None:
    (tmp_path / "elsewhere").mkdir()
    (tmp_path / "elsewhere" / "link.yaml").write_text("scan: {slow: 9s}\n")
    (rig.home / "linked").symlink_to(tmp_path / "elsewhere")
    (rig.home / "link.yaml").symlink_to(tmp_path / "elsewhere" / "link.yaml")
    data = {"files": {name.encode("utf-8", "replace").decode(): "scan: {slow: 8s}\n"}}
    code, said, _ = rig.ask("POST", "/apply", data, if_match="*")
    assert code in {400, 422}, said
    assert (tmp_path / "elsewhere" / "link.yaml").read_text() == "scan: {slow: 9s}\n"
    assert sorted(path.name for path in (tmp_path / "elsewhere").iterdir()) == ["link.yaml"]


def test_large_files_are_refused_at_once(rig: Rig) -> None:
    code, said, _ = rig.ask("POST", "/check", {"files": {"gateway.yaml": "# x\n" * 2_500_000}})
    assert code == 413
    assert "found 10.0 MB, expected at most 4 MB: split it" in said["detail"]


def test_a_secret_that_somebody_wrote_into_a_file_is_hidden_and_kept(rig: Rig) -> None:
    (rig.home / "more" / "scan.yaml").write_text("# password: s3cret\n" + MORE)
    found = rig.ask("GET", "/files/more/scan.yaml")[1]
    assert "s3cret" not in found["text"]
    files = {"more/scan.yaml": found["text"].replace("1s", "2s")}
    assert "s3cret" not in str(rig.ask("POST", "/diff", {"files": files})[1])
    assert rig.ask("POST", "/apply", {"files": files}, if_match="*")[0] == 202
    assert (rig.home / "more" / "scan.yaml").read_text() == "# password: s3cret\nscan: {fast: 2s}\n"


def test_earlier_configurations_are_there_to_go_back_to(rig: Rig) -> None:
    assert len(rig.ask("GET", "/revisions")[1]) == 1
    (rig.home / "gateway.yaml").write_text(SITE + "# by hand\n")
    newest, first = rig.ask("GET", "/revisions")[1]
    assert (newest["number"], first["number"]) == (2, 1)
    found = rig.ask("GET", "/revisions/1")[1]
    assert (found["files"][0]["removed"], found["texts"]) == (1, {"gateway.yaml": SITE})
    assert rig.ask("POST", "/apply", {"revision": 1})[0] == 202
    assert (rig.home / "gateway.yaml").read_text() == SITE
    assert rig.ask("GET", "/revisions/99")[0] == 404
    assert rig.ask("GET", "/revisions/x")[0] == 404


def test_drafts_are_each_users_own(rig: Rig) -> None:
    draft = {"files": {"gateway.yaml": "half"}, "based_on": {"gateway.yaml": "1"}, "why": ""}
    assert rig.ask("PUT", "/draft", draft)[0] == 204
    assert rig.ask("GET", "/draft")[1] == draft
    assert rig.ask("GET", "/draft", user="anna")[0] == 404
    assert rig.ask("PUT", "/draft", {"files": {}, "based_on": {}})[0] == 204
    assert rig.ask("GET", "/draft")[0] == 404


def test_nobody_below_an_engineer_sees_any_of_it() -> None:
    needed = {role for route, role in RIGHTS.items() if " /config" in route}
    assert needed == {Role.ENGINEER}


def test_a_folder_that_the_gateway_may_not_write_is_said(tmp_path: Path) -> None:
    """By a user without rights, since root may write everywhere."""
    with TemporaryDirectory() as folder:  # pytest's own are closed to others
        home = Path(folder) / "etc"
        (home / "devices").mkdir(parents=True)
        for path in (home / "devices", home, Path(folder)):
            path.chmod(0o555)
        files = ConfigurationFiles(RealFileSystem(), home, tmp_path / "state")
        assert f"may not write {home}: `sudo chgrp" in _said_by_nobody(files.read_only)
        home.chmod(0o777)
        assert _said_by_nobody(files.read_only) == ""
        assert "may not write" in _said_by_nobody(lambda: files.read_only("devices/oven.yaml"))
        Path(folder).chmod(0o755)


def test_a_folder_that_is_read_only_for_the_service_is_said(tmp_path: Path) -> None:
    """As `ProtectSystem=strict` makes it."""
    home = tmp_path / "etc"
    home.mkdir()
    program = (
        "import sys; from pathlib import Path; from gateway.disk.filesystem import RealFileSystem; "
        "from gateway.api.management.configuration_files import ConfigurationFiles; "
        "print(ConfigurationFiles(RealFileSystem(), *map(Path, sys.argv[1:])).read_only())"
    )
    mounted = 'mount --bind "$1" "$1" && mount -o remount,ro,bind "$1" || exit 9; shift; exec "$@"'
    words = ["unshare", "--mount", "--map-root-user", "sh", "-c", mounted, "sh", str(home)]
    asked = [sys.executable, "-c", program, str(home), str(tmp_path / "state")]
    done = subprocess.run([*words, *asked], capture_output=True, text=True, check=False, cwd=ROOT)
    if done.returncode in {1, 9} and ("unshare" in done.stderr or "mount" in done.stderr):
        pytest.skip(f"this machine lets nobody mount: {done.stderr.strip()}")
    assert f"{home} is read-only for the gateway: allow it with `ReadWritePaths" in done.stdout, done.stderr


def _said_by_nobody(work: Callable[[], str]) -> str:
    reading, writing = os.pipe()
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)  # other threads do nothing that this needs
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
    with os.fdopen(reading) as said:
        text = said.read()
    assert os.waitpid(child, 0)[1] == 0
    return text
