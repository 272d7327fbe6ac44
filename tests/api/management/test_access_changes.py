"""Only administrators can change the settings that control who may log in, by any route."""

from __future__ import annotations

import asyncio
from pathlib import Path

import msgspec
import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.tasks.threads import Worker
from gateway.api.management.access_changes import AccessChanges
from gateway.api.management.auth.access_log import AccessLog
from gateway.api.management.editor.configuration_setup import configuration_resource
from gateway.api.request import ApiError, Caller, Request, Response
from gateway.core.role import Role
from tests.api.management.management_rig import FixedWallClock, Rig
from tests.change.fake_gateway import FakeGateway
from tests.support.virtual_time import run

ENGINEER = Caller(name="erik", role=Role.ENGINEER)
ADMINISTRATOR = Caller(name="anna", role=Role.ADMINISTRATOR)
PLAIN = "version: 1\ngateway: {name: g}\ninclude: [parts/*.yaml]\n"
SITE = PLAIN + "http: {commands: {mes: {token_file: 'credential:mes'}}}\n"
PROXY = "console: {proxy: {addresses: [127.0.0.1]}}\n"
UPLINK = "uplinks: {u: {kind: mqtt, host: h, password_file: '%s'}}\n"
FOLDER = "documents: {destinations: {d: {driver: folder, path: '%s'}}}\n"


@pytest.fixture
def rig(tmp_path: Path) -> Rig:
    instance = Rig(tmp_path)
    (instance.home / "gateway.yaml").write_text(SITE)
    instance.files.secrets.mkdir()
    (instance.files.secrets / "mes").write_text("a" * 32)
    (instance.home / "link").symlink_to(instance.files.secrets / "mes")
    return instance


def access(rig: Rig) -> AccessChanges:
    return AccessChanges(rig.home / "gateway.yaml", rig.state)


@pytest.mark.parametrize(
    ("text", "key"),
    [
        (PROXY, "console.proxy.addresses"),
        ("console: {openid: {groups: {all: administrator}}}", "console.openid.groups.all"),
        ("journal: {directory: ../../state/credentials}", "journal.directory"),
        ("links: {s: {driver: modbus, role: server, ca: ca.pem}}", "links.s.ca"),
        ("documents: {sources: {s: {driver: fhir, issuer: x}}}", "documents.sources.s.issuer"),
        (UPLINK % "credential:mes", "uplinks.u.password_file"),
        (UPLINK % "../link", "uplinks.u.password_file"),
        (UPLINK % "../../state/sessions.json", "uplinks.u.password_file"),
        ("include: [../link]", "include.mes"),
        ("include: [../../state/credentials/*]", "include.credentials"),
        (FOLDER % "../../state", "documents.destinations.d.path"),
        (FOLDER % ".", "documents.destinations.d.path"),
    ],
)
def test_a_new_include_cannot_change_access_or_reach_its_files(rig: Rig, text: str, key: str) -> None:
    changes = {"parts/new.yaml": text.encode()}
    with pytest.raises(ApiError, match=key) as raised:
        access(rig).check_writing(ENGINEER, changes)
    assert raised.value.problem.status == 403
    access(rig).check_writing(ADMINISTRATOR, changes)


@pytest.mark.parametrize(
    "text",
    [
        "console: {notice: Hello}",
        UPLINK % "credential:broker",
        FOLDER % "../outbox",
        "links: {plc: {driver: modbus, ca: ca.pem}}",
    ],
)
def test_engineers_can_change_other_settings(rig: Rig, text: str) -> None:
    access(rig).check_writing(ENGINEER, {"parts/new.yaml": text.encode()})


def test_a_shared_secret_cannot_be_sent_to_another_host(rig: Rig) -> None:
    shared = SITE + UPLINK % "credential:mes"
    (rig.home / "gateway.yaml").write_text(shared)
    access(rig).check_writing(ENGINEER, {"gateway.yaml": f"# A comment\n{shared}".encode()})
    with pytest.raises(ApiError, match=r"uplinks\.u\.password_file"):
        access(rig).check_writing(ENGINEER, {"gateway.yaml": shared.replace("host: h", "host: x").encode()})


def test_secret_of_an_access_setting_requires_an_administrator(rig: Rig) -> None:
    for method in ("PUT", "DELETE"):
        with pytest.raises(ApiError, match=r"http\.commands\.mes\.token_file"):
            rig.request(method, "mes", "b" * 32)
    assert rig.path("mes").read_text() == "a" * 32
    assert rig.request("PUT", "broker", "x").code == 204


def test_an_engineer_cannot_undo_a_revocation(rig: Rig) -> None:
    async def main() -> None:
        clock = FixedWallClock()
        gateway = FakeGateway(rig.home, rig.state, clock)
        resource = configuration_resource(
            gateway.configuration_ports(rig.dry_run),
            lambda: rig.files,
            worker=Worker("test"),
            log=AccessLog(rig.audit, clock=SystemClock(), worker=Worker("audit")),
        )
        routes = {route.path: route for route in resource.routes()}

        async def post(caller: Caller, action: str, **body: object) -> Response:
            data = msgspec.json.encode(body)
            request = Request(caller=caller, method="POST", path="", body=data, if_match="*")
            return await routes[f"/config/{action}"].handle(request)

        for action in ("check", "diff", "apply"):
            with pytest.raises(ApiError, match=r"include\.mes"):
                await post(ENGINEER, action, files={"parts/a.yaml": "include: [../link]"})
        await post(ADMINISTRATOR, "apply", files={"gateway.yaml": PLAIN})
        with pytest.raises(ApiError, match=r"administrator may change http\.commands\.mes"):
            await post(ENGINEER, "rollback")
        await gateway.transaction.confirm("anna", is_forced=True)
        await asyncio.gather(*gateway.tasks)
        with pytest.raises(ApiError, match=r"administrator may change http\.commands\.mes"):
            await post(ENGINEER, "apply", revision=rig.files.revisions.list_all()[-1].number)

    run(main())
    assert (rig.home / "gateway.yaml").read_text() == PLAIN
