"""The user store: authentication, error messages, and the `gateway user` commands."""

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
    monkeypatch.setattr(passwords, "MEMORY_KIB", 8)  # cheap hashing keeps the tests fast
    user_store = UserStore(tmp_path)
    user_store.add("ann", Role.OPERATOR, "öffne dich")
    return user_store


def test_only_the_correct_password_is_accepted(users):
    assert users.log_in("ann", "öffne dich").role is Role.OPERATOR
    assert users.log_in(" ann ", "o\u0308ffne dich").role is Role.OPERATOR  # in decomposed Unicode form
    for name, password in (("ann", "öffne"), ("ann", ""), ("bob", "öffne dich"), ("", ""), ("bob", "")):
        assert users.log_in(name, password) is None


def test_user_without_a_password_cannot_log_in_by_password(users):
    users.add("robot", Role.ADMINISTRATOR)
    assert users.log_in("robot", "") is None


def test_certificate_belongs_to_one_user(users):
    users.add_certificate("ann", b"certificate")
    assert users.user_by_certificate(b"certificate") == ("ann", Role.OPERATOR)
    assert users.user_by_certificate(b"another") is None
    users.add("bob", Role.VIEWER)
    with pytest.raises(UsersError, match="this certificate already belongs to ann"):
        users.add_certificate("bob", b"certificate")


def test_changes_by_other_processes_apply_immediately(users, tmp_path):
    other = UserStore(tmp_path)
    other.set_role("ann", Role.VIEWER)
    assert users.log_in("ann", "öffne dich").role is Role.VIEWER
    other.remove("ann")
    assert users.log_in("ann", "öffne dich") is None


def test_concurrent_changes_are_not_lost(users, tmp_path):
    threads = [
        threading.Thread(target=UserStore(tmp_path).add, args=(f"user-{number}", Role.VIEWER))
        for number in range(20)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len(users.read()) == 21


def test_file_is_private_and_has_no_plaintext_password(users):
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
def test_invalid_file_prevents_all_logins(users, text, fault):
    users.path.write_text(text)
    with pytest.raises(UsersError, match=fault):
        users.log_in("ann", "öffne dich")


def test_invalid_changes_are_reported(users):
    for invalid_call, message in (
        (lambda: users.add("ann", Role.VIEWER), "already exists"),
        (lambda: users.add("  ", Role.VIEWER), "expected 1 to 64"),
        (lambda: users.add("a\nb", Role.VIEWER), "expected 1 to 64"),
        (lambda: users.set_password("ann", "short"), "found a password of 5 characters"),
        (lambda: users.set_role("bob", Role.VIEWER), "no user 'bob', but ann"),
    ):
        with pytest.raises(UsersError, match=message):
            invalid_call()


def test_user_commands(users, tmp_path):
    def run(*arguments: str, typed: str = "") -> str:
        result = CliRunner().invoke(cli, ["user", *arguments, "--state", str(tmp_path)], input=typed)
        assert result.exception is None, result.output
        return result.output

    run("add", "eve", "--role", "engineer", typed="long enough\n")
    assert users.log_in("eve", "long enough").role is Role.ENGINEER
    run("password", "eve", typed="another one\n")
    run("role", "eve", "operator")
    assert users.log_in("eve", "another one").role is Role.OPERATOR
    assert "may read document contents" in run("allow", "eve", "documents")
    assert users.accounts()["eve"].reads_documents
    assert "reads documents" in run("list")
    run("role", "eve", "administrator")  # this permission is independent of the role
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


def test_users_can_be_added_before_the_first_run(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("STATE_DIRECTORY", raising=False)
    new = tmp_path / "later" / "state"
    arguments = ["user", "add", "anna", "--role", "operator"]
    result = CliRunner().invoke(cli, [*arguments, "--state", str(new)], input="correct horse\n")
    assert result.exit_code == 0, result.output
    assert UserStore(new).log_in("anna", "correct horse").role is Role.OPERATOR
    rejected = CliRunner().invoke(cli, arguments, input="correct horse\n")
    assert "no gateway has run here yet" in str(rejected.exception)


def test_scrypt_passwords_still_work_and_are_rehashed(users):
    prefix = f"scrypt$2${base64.b64encode(b'salt').decode()}$"
    digest = hashlib.scrypt("öffne dich".encode(), salt=b"salt", n=2, r=8, p=1)
    old = json.loads(users.path.read_text())
    old["users"]["ann"] = {"role": "operator", "password": prefix + base64.b64encode(digest).decode()}
    users.path.write_text(json.dumps(old))
    assert users.log_in("ann", "öffne dicht") is None
    assert users.read()["ann"].password.startswith("scrypt$")
    assert users.log_in("ann", "öffne dich").role is Role.OPERATOR
    assert users.read()["ann"].password.startswith("$argon2id$")
    assert users.log_in("ann", "öffne dich").role is Role.OPERATOR


def test_password_hashing_follows_owasp():
    stored = passwords.hash_password("long enough")
    assert stored.startswith("$argon2id$v=19$m=19456,t=2,p=1$")
    assert not passwords.needs_rehash(stored)


def test_unknown_user_costs_as_much_as_a_known_one(users, monkeypatch):
    verified = []
    monkeypatch.setattr(store, "verify_password", lambda _, kept: verified.append(kept[:10]))
    for name in ("ann", "bob"):
        users.log_in(name, "wrong")
    assert verified == ["$argon2id$", "$argon2id$"]


def test_key_changes_with_the_password_but_not_with_the_role(users):
    first = users.accounts()["ann"].key
    users.set_role("ann", Role.ENGINEER)
    assert users.accounts()["ann"].key == first
    users.set_password("ann", "something else")
    assert users.accounts()["ann"].key != first


def test_last_administrator_who_can_log_in_is_protected_on_request(users):
    users.add("anna", Role.ADMINISTRATOR, "long enough")
    users.add("robot", Role.ADMINISTRATOR)
    for invalid_call in (
        lambda: users.remove("anna", keeps_administrator=True),
        lambda: users.set_role("anna", Role.VIEWER, keeps_administrator=True),
    ):
        with pytest.raises(UsersError, match="would leave the gateway without an administrator"):
            invalid_call()
    assert users.accounts()["anna"].role is Role.ADMINISTRATOR
    users.remove("anna")
