"""Create and list enrolment tokens on the command line."""

from __future__ import annotations

from click.testing import CliRunner, Result

from gateway.fleet.cli.group import fleet
from gateway.fleet.locations import Locations
from gateway.fleet.pairing.token import EnrolmentToken, parse_token
from gateway.fleet.server.token_views import EnrolmentTokenView
from tests.fleet.server.servers import RunningServer


def create(server: RunningServer, group: str = "plants", **arguments: object) -> EnrolmentToken:
    texts = {name: str(value) for name, value in arguments.items()}
    return parse_token(server.send_request("token-create", group=group, **texts)["token"].encode())


def list_tokens(server: RunningServer) -> list[EnrolmentTokenView]:
    return server.send_request("tokens", list[EnrolmentTokenView])


def run(locations: Locations, *args: object, stdin: str = "") -> Result:
    command = [*map(str, args), "--state", str(locations.state)]
    return CliRunner().invoke(fleet, command, input=stdin, catch_exceptions=False)
