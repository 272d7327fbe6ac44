"""The store of users: what it lets in, what it says where it does not, and the commands that change it."""

from __future__ import annotations

import base64
import hashlib
import json
import threading
from pathlib import Path

import pytest
from click.testing import CliRunner

from gateway.api.users import passwords, store
from gateway.api.users.store import Role, UsersError, UserStore
from gateway.cli.main import cli


@pytest.fixture
def users(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> UserStore:
    monkeypatch.setattr(passwords, "MEMORY_KIB", 8)  # as slow as needed, not as a thief should find it
    found = UserStore(tmp_path)
    found.add("ann", Role.OPERATOR, "öffne dich")
    return found


def test_only_the_right_password_lets_in(users):
    assert users.role_by_password("ann", "öffne dich") is Role.OPERATOR
    assert (
        users.role_by_password(" ann ", "o\u0308ffne dich") is Role.OPERATOR
    )  # as another keyboard types it
    for name, password in (("ann", "öffne"), ("ann", ""), ("bob", "öffne dich"), ("", ""), ("bob", "")):
        assert users.role_by_password(name, password) is None


def test_who_has_no_password_cannot_log_in_with_any(users):
    users.add("robot", Role.ADMINISTRATOR)
    assert users.role_by_password("robot", "") is None


def test_a_certificate_is_of_one_user(users):
    users.add_certificate("ann", b"certificate")
    assert users.user_by_certificate(b"certificate") == ("ann", Role.OPERATOR)
    assert users.user_by_certificate(b"another") is None
    users.add("bob", Role.VIEWER)
    with pytest.raises(UsersError, match="ann has this certificate already"):
        users.add_certificate("bob", b"certificate")


def test_changes_of_other_programs_hold_at_once(users, tmp_path):
    other = UserStore(tmp_path)
    other.set_role("ann", Role.VIEWER)
    assert users.role_by_password("ann", "öffne dich") is Role.VIEWER
    other.remove("ann")
    assert users.role_by_password("ann", "öffne dich") is None


def test_no_change_is_lost_when_several_programs_make_one(users, tmp_path):
    threads = [
        threading.Thread(target=UserStore(tmp_path).add, args=(f"user-{number}", Role.VIEWER))
        for number in range(20)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len(users.read()) == 21


def test_the_file_is_for_its_owner_and_has_no_password(users):
    assert users.path.stat().st_mode & 0o777 == 0o600
    assert "ffne dich" not in users.path.read_text()


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ("{", "is damaged"),
        ('{"version": 2}', "version 2"),
        ('{"users": {"ann": {"role": "boss"}}}', "has the role 'boss', expected one of viewer"),
    ],
)
def test_a_file_that_cannot_be_used_lets_nobody_in(users, text, fault):
    users.path.write_text(text)
    with pytest.raises(UsersError, match=fault):
        users.role_by_password("ann", "öffne dich")


def test_what_cannot_be_is_said(users):
    for wrong, fault in (
        (lambda: users.add("ann", Role.VIEWER), "there already"),
        (lambda: users.add("  ", Role.VIEWER), "expected 1 to 64"),
        (lambda: users.add("a\nb", Role.VIEWER), "expected 1 to 64"),
        (lambda: users.set_password("ann", "short"), "found a password of 5 characters"),
        (lambda: users.set_role("bob", Role.VIEWER), "no user 'bob', but ann"),
    ):
        with pytest.raises(UsersError, match=fault):
            wrong()


def test_the_commands_do_it_all(users, tmp_path):
    def run(*words: str, typed: str = "") -> str:
        result = CliRunner().invoke(cli, ["user", *words, "--state", str(tmp_path)], input=typed)
        assert result.exception is None, result.output
        return result.output

    run("add", "eve", "--role", "engineer", typed="long enough\n")
    assert users.role_by_password("eve", "long enough") is Role.ENGINEER
    run("password", "eve", typed="another one\n")
    run("role", "eve", "operator")
    assert users.role_by_password("eve", "another one") is Role.OPERATOR
    assert "may look at the content of documents" in run("allow", "eve", "documents")
    assert users.accounts()["eve"].reads_documents
    assert "reads documents" in run("list")
    run("role", "eve", "administrator")  # the right is beside the role
    assert users.accounts()["eve"].reads_documents
    run("forbid", "eve", "documents")
    assert not users.accounts()["eve"].reads_documents
    run("add", "robot", "--without-password")
    assert run("list").split()[:3] == ["ann", "operator", "password"]
    assert "cannot log in yet" in run("list")
    short = CliRunner().invoke(cli, ["user", "add", "max", "--state", str(tmp_path)], input="short\n")
    assert "found a password of 5 characters" in str(short.exception)
    assert "max" not in users.read()
    run("remove", "eve")
    assert sorted(users.read()) == ["ann", "robot"]


def test_users_may_be_there_before_the_gateway_first_runs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("STATE_DIRECTORY", raising=False)
    new = tmp_path / "later" / "state"
    words = ["user", "add", "anna", "--role", "operator"]
    said = CliRunner().invoke(cli, [*words, "--state", str(new)], input="correct horse\n")
    assert said.exit_code == 0, said.output
    assert UserStore(new).role_by_password("anna", "correct horse") is Role.OPERATOR
    refused = CliRunner().invoke(cli, words, input="correct horse\n")
    assert "no gateway has run here yet" in str(refused.exception)


def test_passwords_of_earlier_gateways_go_on_working_and_are_kept_anew(users):
    kept = f"scrypt$2${base64.b64encode(b'salt').decode()}$"
    digest = hashlib.scrypt("öffne dich".encode(), salt=b"salt", n=2, r=8, p=1)
    old = json.loads(users.path.read_text())
    old["users"]["ann"] = {"role": "operator", "password": kept + base64.b64encode(digest).decode()}
    users.path.write_text(json.dumps(old))
    assert users.role_by_password("ann", "öffne dicht") is None
    assert users.read()["ann"].password.startswith("scrypt$")
    assert users.role_by_password("ann", "öffne dich") is Role.OPERATOR
    assert users.read()["ann"].password.startswith("$argon2id$")
    assert users.role_by_password("ann", "öffne dich") is Role.OPERATOR


def test_passwords_are_kept_as_owasp_says():
    kept = passwords.hashed("long enough")
    assert kept.startswith("$argon2id$v=19$m=19456,t=2,p=1$")
    assert not passwords.is_outdated(kept)


def test_somebody_unknown_costs_as_much_as_somebody_known(users, monkeypatch):
    asked = []
    monkeypatch.setattr(store, "is_password", lambda _, kept: asked.append(kept[:10]))
    for name in ("ann", "bob"):
        users.log_in(name, "wrong")
    assert asked == ["$argon2id$", "$argon2id$"]


def test_a_new_password_has_another_key_and_a_new_role_the_same(users):
    first = users.accounts()["ann"].key
    users.set_role("ann", Role.ENGINEER)
    assert users.accounts()["ann"].key == first
    users.set_password("ann", "something else")
    assert users.accounts()["ann"].key != first


def test_the_last_administrator_who_can_log_in_stays_where_that_is_wanted(users):
    users.add("anna", Role.ADMINISTRATOR, "long enough")
    users.add("robot", Role.ADMINISTRATOR)
    for wrong in (
        lambda: users.remove("anna", keeps_administrator=True),
        lambda: users.set_role("anna", Role.VIEWER, keeps_administrator=True),
    ):
        with pytest.raises(UsersError, match="nobody could administer"):
            wrong()
    assert users.accounts()["anna"].role is Role.ADMINISTRATOR
    users.remove("anna")
