"""Removing a user revokes that user's enrolment tokens."""

from __future__ import annotations

import asyncio

import msgspec
import pytest
from click.testing import CliRunner

from gateway.api.users.store import Role, UserStore
from gateway.cli.user import user
from gateway.fleet.local_socket import LocalRequest, send_request
from tests.fleet.server.enrolment_rig import list_tokens


@pytest.mark.integration
def test_only_the_removed_users_tokens_are_revoked(server) -> None:
    state = server.locations.state
    for name in ("anna", "bert"):
        UserStore(state).add(name, Role.ADMINISTRATOR)
        request = LocalRequest(action="token-create", by=f"user:{name}", arguments={"group": "plants"})
        asyncio.run(send_request(server.locations.server_socket, request, msgspec.Raw))
    result = CliRunner().invoke(user, ["remove", "bert", "--state", str(state)])
    assert result.exit_code == 0, result.exception
    assert {view.created_by: view.state for view in list_tokens(server)} == {
        "user:anna": "valid",
        "user:bert": "revoked",
    }
