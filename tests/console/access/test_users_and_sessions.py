"""Users, logins and sessions, in a real browser and through the API, against a real gateway."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from websockets.sync.client import connect

from gateway.api.users.store import Role, UserStore
from gateway.disk.atomic_file import replace_file
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import SESSIONS
from tests.console.api_client import Address, ApiClient
from tests.console.console_process import PASSWORD, Console
from tests.console.http_requests import log_in, send_request
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import ROOT, until

pytestmark = pytest.mark.interop


@pytest.fixture
def users(console: Console) -> Iterator[UserStore]:
    """The user store, whose changes apply immediately as with `gateway user`.

    It is restored after the test.
    """
    store = UserStore(console.gateway.state)
    before = store.path.read_bytes()
    yield store
    replace_file(RealFileSystem(), store.path, before, mode=0o600)  # the gateway may be reading it


def audit_records(console: Console, stem: str = "access") -> list[dict[str, Any]]:
    files = sorted((console.gateway.state / "audit").glob(f"{stem}-0*.jsonl"))
    return [json.loads(line) for file in files for line in file.read_text().splitlines()]


def test_first_administrator_is_created_with_setup_code(
    open_page: Callable[..., Any], console: Console, users: UserStore
) -> None:
    users.remove("anna")
    page = open_page(path="tags?find=oven")
    assert "sudo gateway console code" in page.locator("form").text_content()
    printed = subprocess.run(
        [sys.executable, "-m", "gateway.cli.main", "console", "code", "--state", str(console.gateway.state)],
        capture_output=True,
        text=True,
        check=True,
        cwd=ROOT,
    ).stdout

    def fill(code: str) -> None:
        fields = {"code": code, "name": "anna", "password": PASSWORD, "again": PASSWORD}
        for name, text in fields.items():
            page.fill(f"[name={name}]", text)
        page.click("button.main")

    fill("AAAA-AAAA")
    assert "code is invalid" in page.locator("[role=alert]").text_content()
    fill(printed.split()[0].replace("-", " ").lower())
    page.wait_for_selector("#clock")
    assert page.url.endswith("/tags?find=oven")  # the page that was originally requested
    assert users.accounts()["anna"].role is Role.ADMINISTRATOR
    second_attempt = {"code": printed.split()[0], "name": "eve", "password": PASSWORD}
    assert send_request(console.url, "POST", "api/v1/first-administrator", second_attempt).code == 409
    assert any(line["did"] == "first-administrator" for line in audit_records(console))


def test_wrong_password_is_reported_and_can_be_reset_from_cli(
    open_page: Callable[..., Any], console: Console, users: UserStore
) -> None:
    page = open_page()
    for password in ("forgotten", "brand new one"):
        page.fill("[name=name]", "vera")
        page.fill("[name=password]", password)
        page.click("button.main")
        if password == "forgotten":
            assert "invalid user name or password" in page.locator("[role=alert]").text_content()
            command = ["user", "password", "vera", "--state", str(console.gateway.state)]
            subprocess.run(
                [sys.executable, "-m", "gateway.cli.main", *command],
                input=b"brand new one\n",
                check=True,
                cwd=ROOT,
            )
    page.wait_for_selector("#clock")
    rejected = [line for line in audit_records(console, "access-refused") if line["by"] == "vera"]
    assert rejected[-1]["why_not"] == "invalid user name or password"
    assert rejected[-1]["peer"] == "127.0.0.1"


def test_unlocked_page_keeps_typed_input(open_page: Callable[..., Any], console: Console) -> None:
    page = open_page("vera", "you")
    page.fill("[name=new]", "half typed")
    ending = log_in(console.url, "anna", PASSWORD)
    for session in send_request(console.url, "GET", "api/v1/sessions?all=true", token=ending).json:
        if session["user"] == "vera":
            assert (
                send_request(console.url, "DELETE", f"api/v1/sessions/{session['id']}", token=ending).code
                == 204
            )
    dialog = page.locator("dialog.locked")
    dialog.wait_for()
    dialog.locator("[name=password]").fill("wrong one")
    dialog.locator("button").click()
    dialog.locator("[role=alert]:not([hidden])").wait_for()
    dialog.locator("[name=password]").fill(PASSWORD)
    dialog.locator("button").click()
    page.wait_for_selector("dialog.locked", state="detached")
    page.wait_for_selector("body:not(.not-live)")
    assert page.input_value("[name=new]") == "half typed"
    page.fill("[name=old]", "not mine")  # the page can make changes again
    page.fill("[data-same=new]", "half typed")
    page.click("form[data-does] button.main")
    page.wait_for_selector("text=The current password is incorrect")


def test_administrator_adds_user_and_view_only_display(
    open_page: Callable[..., Any], console: Console, users: UserStore
) -> None:
    page = open_page("anna", "users")
    name = "<b>مشغل</b>"
    page.click("text=Add user")
    page.fill("#add-user [name=name]", name)
    page.select_option("#add-user [name=role]", "operator")
    page.fill("#add-user [name=password]", PASSWORD)
    page.click("#add-user button.main")
    page.wait_for_selector("th:has-text('<b>مشغل</b>')")
    assert users.log_in(name, PASSWORD).role is Role.OPERATOR

    page.click("text=Add token")
    page.fill("#add-token [name=name]", "hall")
    page.check("#add-token [name=opens_pages]")
    page.click("#add-token button.main")
    page.wait_for_selector(".result:not([hidden])")
    address = page.input_value(".result textarea")
    display = open_page(path=address.replace("display#", "display?page=tags#"))
    display.wait_for_selector("#clock")
    assert "gwt_" not in display.url
    assert display.url.endswith("/tags")
    token = address.partition("#")[2]
    assert send_request(console.url, "POST", "api/v1/commands/oven/sp", {"value": 1}, token=token).code == 403
    assert token not in console.log
    assert token not in (console.gateway.state / "tokens.json").read_text()
    page.click(".result [data-closes]")
    page.click("[aria-label='Remove the token hall']")
    page.click("#remove-token button.main")
    page.wait_for_selector("text=No tokens")
    assert send_request(console.url, "GET", "api/v1/status", token=token).code == 401


def test_new_password_ends_other_sessions_and_role_change_applies_quickly(
    console: Console, users: UserStore
) -> None:
    current, elsewhere = (log_in(console.url, "otto", PASSWORD) for _ in range(2))
    change = {"old": PASSWORD, "new": "another one"}
    assert send_request(console.url, "POST", "api/v1/session/password", change, token=current).code == 204
    assert send_request(console.url, "GET", "api/v1/session", token=current).json["name"] == "otto"
    assert send_request(console.url, "GET", "api/v1/session", token=elsewhere).code == 401
    users.set_role("otto", Role.VIEWER)
    until(
        lambda: send_request(console.url, "GET", "api/v1/session", token=current).json["role"] == "viewer",
        "the new role",
    )
    users.remove("otto")
    until(
        lambda: send_request(console.url, "GET", "api/v1/session", token=current).code == 401,
        "the end of its session",
    )


def test_audit_records_successful_and_failed_logins(console: Console) -> None:
    send_request(console.url, "POST", "api/v1/session", {"name": "erik", "password": "wrong"})
    token = log_in(console.url, "erik", PASSWORD)
    deeds = send_request(console.url, "GET", "api/v1/audit?find=erik", token=token).json["deeds"]
    succeeded, failed = deeds[:2]
    assert (succeeded["by"], succeeded["did"]) == ("erik from 127.0.0.1", "log-in")
    assert (failed["by"], failed["why"]) == ("erik from 127.0.0.1", "invalid user name or password")


def test_command_is_rejected_if_role_is_below_that_of_tag(console: Console) -> None:
    rejected = send_request(
        console.url,
        "POST",
        "api/v1/commands/oven/r2",
        {"value": 1},
        token=log_in(console.url, "otto", PASSWORD),
    )
    assert rejected.code == 403
    assert rejected.json["detail"] == "oven/r2: found the role operator, expected engineer or above"
    token = log_in(console.url, "erik", PASSWORD)
    assert send_request(console.url, "POST", "api/v1/commands/oven/r2", {"value": 1}, token=token).code == 200
    vera = log_in(console.url, "vera", PASSWORD)
    for tag, code in (("sp", 403), ("r3", 200)):  # like the demo's visitor, who may write its set-point
        assert (
            send_request(console.url, "POST", f"api/v1/commands/oven/{tag}", {"value": 1}, token=vera).code
            == code
        )
    page = send_request(console.url, "GET", "tags/oven/r3", Cookie=f"gateway-session={vera}").body.decode()
    assert (page.count('data-opens="write"'), page.count('data-opens="hold"')) == (1, 0)


def test_sessions_and_tokens_survive_restart_and_idle_session_is_locked(
    open_page: Callable[..., Any], console: Console
) -> None:
    page = open_page("vera", "you")
    secret = log_in(console.url, "anna", PASSWORD)
    token = send_request(console.url, "POST", "api/v1/tokens", {"name": "report"}, token=secret).json["token"]
    assert send_request(console.url, "GET", "api/v1/status", token=token).code == 200
    console.kill()
    console.gateway.stop()
    file = console.gateway.state / SESSIONS
    stored = json.loads(file.read_text())
    for session in stored["sessions"]:
        if session["session"]["user"] == "vera":  # half an hour later
            session["session"]["used_monotonic_ns"] += 31 * 60_000_000_000
    file.write_text(json.dumps(stored))
    console.gateway.start()
    console.start()
    assert send_request(console.url, "GET", "api/v1/session", token=secret).json["name"] == "anna"
    tokens = send_request(console.url, "GET", "api/v1/tokens", token=secret).json
    assert [(entry["name"], entry["used_from"]) for entry in tokens] == [("report", "127.0.0.1")]
    assert send_request(console.url, "GET", "api/v1/status", token=token).code == 200
    dialog = page.locator("dialog.locked", has_text="This session is locked")
    dialog.locator("[name=password]").fill(PASSWORD)
    dialog.locator("button").click()
    dialog.wait_for(state="detached")


def test_bad_input_returns_problem_details(console: Console) -> None:
    secret = log_in(console.url, "anna", PASSWORD)
    for method, path, content, code, expected in (
        ("POST", "users", {"name": "eve", "role": "boss", "password": PASSWORD}, 400, "role"),
        ("POST", "users", {"name": "eve", "role": "viewer", "password": "short"}, 400, "5 characters"),
        ("POST", "users", {"name": "a\nb", "role": "viewer", "password": PASSWORD}, 400, "as a name"),
        ("POST", "users", {"name": "vera", "role": "viewer", "password": PASSWORD}, 409, "already exists"),
        ("PATCH", "users/nobody", {"role": "viewer"}, 404, "no user"),
        ("PATCH", "users/anna", {"role": "viewer"}, 409, "without an administrator"),
        ("DELETE", "users/anna", None, 409, "without an administrator"),
        ("POST", "tokens", {"name": "x", "role": "engineer", "opens_pages": True}, 400, "is read-only"),
        ("POST", "tokens", {"name": "x", "days": 0}, 400, "days"),
        ("POST", "session", {"name": "anna"}, 400, "password"),
        ("POST", "session", b"\xff\xfe", 400, ""),
        ("DELETE", "sessions/none", None, 404, "no session"),
    ):
        response = send_request(console.url, method, f"api/v1/{path}", content, token=secret)
        assert (response.code, response.headers["content-type"]) == (code, "application/problem+json"), (
            response
        )
        assert expected in response.json["detail"], response


def test_login_and_live_values_work_under_nginx_path_prefix(console: Console, below: str) -> None:
    """`test_behind_nginx.py` has a slower test with nine browser tabs."""
    vera = ApiClient(Address(below.rstrip("/")), "vera")
    assert {cookie.path for cookie in vera.cookies} == {"/plant/gw1"}
    tags = vera("GET", "tags?find=oven/count").json
    secret = next(cookie.value for cookie in vera.cookies if cookie.name == "gateway-session")
    origin = below.removesuffix("/plant/gw1/")
    with connect(
        f"{below.replace('http', 'ws')}live",
        origin=origin,  # type: ignore[arg-type]  # websockets has its own string type for origins
        additional_headers={"Cookie": f"gateway-session={secret}"},
    ) as socket:
        socket.send(json.dumps({"catalogue": tags["catalogue"], "tags": [tags["tags"][0]["number"]]}))
        assert json.loads(socket.recv(scaled_timeout(10)))["v"][1] >= tags["tags"][0]["value"]


def test_cross_site_changes_are_rejected(console: Console) -> None:
    secret = log_in(console.url, "anna", PASSWORD)
    cookie = f"gateway-session={secret}"
    new = {"name": "eve", "role": "viewer", "password": PASSWORD}
    for headers in ({}, {"Origin": "http://evil.example"}, {"Sec_Fetch_Site": "cross-site"}):
        assert send_request(console.url, "POST", "api/v1/users", new, Cookie=cookie, **headers).code == 403
    form = b"name=vera&password=long+enough+1"
    assert send_request(console.url, "POST", "login", form, Origin="http://evil.example").code == 403
    came_in = send_request(console.url, "POST", "login", form + b"&to=//evil.example/x")
    assert came_in.headers["location"] == "./evil.example/x"


def test_failed_logins_are_throttled_except_for_known_browsers(console: Console, users: UserStore) -> None:
    users.add("mary", Role.VIEWER, PASSWORD)
    right = {"name": "mary", "password": PASSWORD}
    device = send_request(console.url, "POST", "api/v1/session", right).json["device"]
    codes = []
    while len(codes) < 12 or (codes[-1] != 429 and len(codes) < 20):  # a block may just have ended
        response = send_request(console.url, "POST", "api/v1/session", {"name": "mary", "password": "wrong"})
        codes.append(response.code)
    assert codes[0] == 401
    assert codes[-1] == 429
    assert 1 <= int(response.headers["retry-after"]) <= 60
    assert send_request(console.url, "POST", "api/v1/session", right | {"device": device}).code == 200
    rejected = [line for line in audit_records(console, "access-refused") if line["by"] == "mary"]
    assert "blocked for" in rejected[-1]["why_not"]
