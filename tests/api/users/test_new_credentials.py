"""Confusable names and guessable passwords are rejected when they are set. Stored ones keep working."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from gateway.api.users.guessable import why_guessable
from gateway.api.users.passwords import hash_password
from gateway.api.users.store import InvalidCredentialError, Role, UserConflictError, UserStore


@pytest.mark.parametrize("name", ["Admin", "ADMIN", " admiN ", "\uff41dmin"])
def test_a_name_that_differs_only_in_case_or_width_is_rejected(tmp_path: Path, name: str) -> None:
    users = UserStore(tmp_path)
    users.add("admin", Role.ADMINISTRATOR)
    for create in (users.add, users.upsert_external):
        with pytest.raises(UserConflictError, match="too similar to the existing user admin"):
            create(name, Role.VIEWER)
    assert list(users.read()) == ["admin"]


@pytest.mark.parametrize(
    "password",
    [
        *("password", "Password1!", "P@ssw0rd", "passwordpassword", "admin123", "change me", "iloveyou"),
        *("12345678", "987654321", "abcdefgh", "qwertyuiop", "aaaaaaaa", "12341234", "Johanna2026"),
    ],
)
def test_a_guessable_password_is_rejected(tmp_path: Path, password: str) -> None:
    users = UserStore(tmp_path)
    with pytest.raises(InvalidCredentialError, match="hard to guess"):
        users.add("johanna", Role.VIEWER, password)
    users.add("johanna", Role.VIEWER)
    with pytest.raises(InvalidCredentialError, match="hard to guess"):
        users.set_password("johanna", password)


@pytest.mark.parametrize(
    "password", ["a long enough password", "83920571", "johanna runs the press", "test-83920571"]
)
def test_other_passwords_are_accepted(password: str) -> None:
    assert why_guessable(password, user="johanna") == ""


def test_stored_users_keep_working(tmp_path: Path) -> None:
    users = UserStore(tmp_path)
    stored = {
        "admin": {"role": "administrator", "password": hash_password("password")},
        "Admin": {"role": "viewer", "is_external": True},
    }
    users.path.write_text(json.dumps({"version": 1, "users": stored}))
    assert users.log_in("admin", "password").role is Role.ADMINISTRATOR
    users.upsert_external("Admin", Role.OPERATOR)
    roles = {name: account.role for name, account in users.accounts().items()}
    assert roles == {"admin": Role.ADMINISTRATOR, "Admin": Role.OPERATOR}
