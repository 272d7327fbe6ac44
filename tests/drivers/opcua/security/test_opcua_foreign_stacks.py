"""Eclipse Milo and open62541, each as a server for our client and as a client of our server."""

from __future__ import annotations

import asyncio
import json
import subprocess

import pytest

from drivers.opcua.one_shot_client import Login
from drivers.opcua.security.security_policies import NONE_URI, POLICIES
from drivers.opcua.tools.import_nodes import build_draft
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.status_codes import StatusCode
from gateway.api.users.store import Role, UserStore
from gateway.core.command import Outcome
from tests.drivers.opcua.foreign_stacks import PASSWORD, USER, build, key_files, serving
from tests.drivers.opcua.live_plant import PLANT, live_plant
from tests.drivers.opcua.reading_client import reading
from tests.drivers.opcua.running_server import url_of
from tests.drivers.opcua.served import Commands
from tests.support.timeouts import within

pytestmark = [pytest.mark.interop, pytest.mark.long, pytest.mark.timeout(600)]

WAITS = "timeout: 30s"  # a JVM that has just started is slow
SECURE_MODES = {"sign": SecurityMode.SIGN, "sign_encrypt": SecurityMode.SIGN_AND_ENCRYPT}
RECIPE = {"Speed": 1.5, "Stage": 7}
# Maps each tag to its variable, its type, and the expected value and quality.
BOTH = {
    "temp": ("Temp", "float", 20.5, "good"),
    "range": ("Range", "structure", {"low": 1.0, "high": 2.0}, "good"),
    "xml": ("Xml", "string", "<a>1</a>", "good"),
    "table": ("Table", "structure", [[1, 2, 3], [4, 5, 6]], "good"),
    "recipe": ("Recipe", "structure", RECIPE, "good"),
    "never": ("Never", "string", "9999-12-31T23:59:59Z", "good"),
    "null_time": ("NullTime", "string", None, "bad/invalid"),
    "odd": ("Odd", "int", 2**53 + 1, "good"),
    "odd_float": ("Odd", "float", None, "bad/config-fault"),
    "largest": ("Largest", "int", 2**64 - 1, "good"),
    "nan": ("NaN", "float", None, "bad/invalid"),
}
TAGS = {
    "open62541": BOTH
    | {
        "latin1": ("Latin1", "string", "Gr\ufffd\ufffde", "uncertain/invalid"),
        "null_text": ("NullText", "string", "", "good"),
    },
    "milo": BOTH
    | {
        "order": ("Order", "structure", {"Steps": [RECIPE], "Count": 3}, "good"),
        "choice": ("Choice", "structure", {"Text": "fast"}, "good"),
    },
}
CHANGES = {
    "range": {"low": 3.0, "high": 4.0},
    "xml": "<b>2</b>",
    "table": [[6, 5, 4], [3, 2, 1]],
    "recipe": {"Speed": 2.5, "Stage": 8},
    "never": "2027-01-15T08:00:00.1234567Z",
    "largest": 2**64 - 2,
    "order": {"Note": "urgent", "Steps": [RECIPE, RECIPE]},
    "choice": {"Number": 4},
}


@pytest.fixture(scope="module", params=["open62541", "milo"])
def stack(request, tmp_path_factory):
    return build(request.param, tmp_path_factory.mktemp(request.param))


@pytest.fixture(scope="module")
def url(stack, tmp_path_factory):
    with serving(stack, tmp_path_factory.mktemp("server")) as address:
        yield address


def test_our_client_reads_extreme_values_and_writes_them_back(stack, url, tmp_path):
    tags = TAGS[stack.name]
    text = ", ".join(
        f"{tag}: {{at: /Press/{name}, type: {kind}{', write: {}' * (tag in CHANGES)}}}"
        for tag, (name, kind, _, _) in tags.items()
    )
    expected = {f"d/{tag}": (value, quality) for tag, (_, _, value, quality) in tags.items()}

    async def scenario():
        async with reading(tmp_path, url, text, waits=WAITS) as client:
            await client.until(lambda: client.shown.points == expected, 30)
            for tag in sorted(CHANGES.keys() & tags.keys()):
                for value in (CHANGES[tag], tags[tag][2]):
                    result = await client.write(tag, value)
                    assert result.outcome is Outcome.SENT, (tag, result)
                    await client.until(lambda tag=tag, value=value: client.value(tag) == (value, "good"))

    asyncio.run(scenario())


@pytest.mark.parametrize("security", SECURE_MODES)
@pytest.mark.parametrize("policy", [policy.name.replace("_", "-") for policy in POLICIES.values()])
def test_our_client_logs_in_with_each_policy(url, tmp_path, policy, security):
    password = tmp_path / "password.txt"
    password.write_text(PASSWORD)
    password.chmod(0o600)
    keys = {"security": security, "policy": policy, "username": USER, "password_file": password}
    link = "\n    ".join(f"{key}: {value}" for key, value in keys.items())

    async def scenario():
        async with reading(tmp_path, url, "temp: {at: /Press/Temp}", link, waits=WAITS) as client:
            await client.until(lambda: client.value("temp") == (20.5, "good"), 30)

    asyncio.run(scenario())


@pytest.mark.parametrize("mode", SecurityMode)
def test_import_logs_in_and_finds_the_types(stack, url, tmp_path, monkeypatch, mode):
    monkeypatch.chdir(tmp_path)
    draft = asyncio.run(build_draft(url, Login(USER, PASSWORD), mode=mode))
    types = {tag.name: tag.keys.get("type", "float") for tag in draft.devices["Press"].tags.values()}
    assert types == {name: kind for tag, (name, kind, _, _) in TAGS[stack.name].items() if tag != "odd_float"}


def test_third_party_client_uses_our_server_with_each_policy(stack, tmp_path):
    endpoints = [
        (NONE_URI, SecurityMode.NONE),
        *((uri, mode) for uri in POLICIES for mode in SECURE_MODES.values()),
    ]
    UserStore(tmp_path).add(USER, Role.OPERATOR, PASSWORD)
    identity = [*key_files(tmp_path, "client"), USER, PASSWORD]
    plant, commands = PLANT.replace("[none, sign_encrypt]", "[none, sign, sign_encrypt]"), Commands()

    async def run_client(*arguments):
        process = await asyncio.create_subprocess_exec(
            *stack.client, *arguments, *identity, stdout=subprocess.PIPE, stderr=subprocess.PIPE
        )
        try:
            output, errors = await within(60, process.communicate())
        finally:
            if process.returncode is None:
                process.kill()
                await process.wait()
        assert process.returncode == 0, (arguments, errors.decode(errors="replace"))
        return json.loads(output)

    async def scenario():
        async with live_plant(
            tmp_path, plant, lambda count: (count % 1000.0, 0.0, "pump", 1.0), commands=commands
        ) as server:
            return [await run_client(url_of(server), uri, str(mode.value)) for uri, mode in endpoints]

    for results in asyncio.run(scenario()):
        values = results.pop("values")
        assert values == [(values[0] + count) % 1000 for count in range(20)]
        assert results == {
            "names": ["Ramp", "Plain", "Name", "Setpoint"],
            "name": "pump",
            "read_only": StatusCode.BadNotWritable,
            "product": 10,
        }
    assert [command[:3] for command in commands.seen] == [("plant", "Setpoint", 42.5)] * len(endpoints)
    assert all(USER in issuer for *_, issuer in commands.seen)
