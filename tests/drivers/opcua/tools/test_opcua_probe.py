"""`gateway probe opcua` against the gateway's server and a third-party server."""

from __future__ import annotations

import asyncio
import logging
from pathlib import Path
from typing import Any

import click
import pytest
from click.testing import CliRunner

from drivers.opcua import structures
from drivers.opcua.client_channel import ClientChannel, Security
from drivers.opcua.one_shot_client import Login, choose_security
from drivers.opcua.security.certificates import CertificateFolder
from drivers.opcua.server import OpcUaServer
from drivers.opcua.tools.commands import probe as probe_command
from drivers.opcua.tools.probe import APPLICATION_URI, Options, probe, write_value
from drivers.opcua.tools.value_parsing import parse_value, parse_variant
from drivers.opcua.wire.chunks import error_message, format_error
from drivers.opcua.wire.conversation import Token
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.values import BuiltInType, DataValue, LocalizedText, NodeId, Variant
from gateway.core.errors import GatewayError, RemoteProtocolError
from tests.drivers.opcua.attached import server_identity
from tests.drivers.opcua.live_plant import live_plant
from tests.drivers.opcua.running_server import url_of
from tests.drivers.opcua.scripted_client import WALL_NS
from tests.support.dead_port import dead_port
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.support.virtual_time import run


class Probe:
    """Runs probe actions against one server and returns the output."""

    def __init__(self, folder: Path, url: str, **options: Any) -> None:
        self.folder = folder / "probe"
        values = {"mode": None, "login": Login(), "depth": 1, "for_s": 0.5, "is_sure": True}
        self._options = (
            {"url": url, "certificates": self.folder, "within_s": scaled_timeout(5)} | values | options
        )

    @property
    def certificate(self) -> bytes:
        return (
            CertificateFolder(self.folder).open_identity(APPLICATION_URI, ["localhost"], WALL_NS).certificate
        )

    async def __call__(self, action: str, *words: str, expected: int = 0, **changes: Any) -> list[str]:
        lines: list[str] = []
        code = await probe(action, words, Options(**(self._options | changes)), lines.append)
        assert code == expected, lines
        return lines


@pytest.mark.integration
def test_probe_actions_against_own_server(tmp_path):
    async def run_actions(server: OpcUaServer) -> None:
        run_probe = Probe(tmp_path, url_of(server))
        (tmp_path / "pki/trusted/probe.der").write_bytes(run_probe.certificate)
        assert len(await run_probe("endpoints")) == 4
        head, *nodes = await run_probe("browse", "ns=1;s=/", depth=2)
        assert head.endswith("Aes256_Sha256_RsaPss, sign_and_encrypt")
        assert "    Setpoint  ns=1;s=plant/Setpoint  variable" in nodes
        (_, name, missing) = await run_probe(
            "read", "nsu=urn:edge-gateway:g1;s=plant/Name", "ns=1;s=none", expected=1
        )
        assert name.startswith("nsu=urn:edge-gateway:g1;s=plant/Name  'pump'")
        assert missing == "ns=1;s=none  BadNodeIdUnknown"
        by_path = "/plant/plant/Name"
        assert (await run_probe("read", by_path))[1].startswith(f"{by_path}  'pump'")
        for invalid in (
            "",
            "Temp",
            "ns=x;i=1",
            "ns=2;i=x",
            "nsu=urn:c;i=7",
            "ns=70000;i=1",
            "i=",
            "/plant/x",
        ):
            with pytest.raises(click.UsageError, match="found"):
                await run_probe("read", invalid)
        assert (await run_probe("write", "ns=1;s=plant/Setpoint", "2.5"))[1].startswith("Good")
        assert (await run_probe("write", "ns=1;s=plant/Ramp", "2.5", expected=1))[1].startswith(
            "BadNotWritable"
        )
        method = "ns=1;s=plant", "ns=1;s=plant/Multiply()"
        assert (await run_probe("call", *method, "2.5", "4"))[1:] == ["Good", "  product  10  double"]
        with pytest.raises(click.UsageError, match=r"found 1 argument, expected a \(double\), b \(int32\)"):
            await run_probe("call", *method, "2.5")
        with pytest.raises(click.UsageError, match="b: found '3000000000', expected int32 from -2147483648"):
            await run_probe("call", *method, "2.5", "3000000000")
        with pytest.raises(
            click.UsageError, match=r"call .*Multiply\(\) with a=2.5, b=4: .*pass --yes to confirm"
        ):
            await run_probe("call", *method, "2.5", "4", is_sure=False)
        with pytest.raises(GatewayError, match="BadNodeIdUnknown"):
            await run_probe("call", "ns=1;s=plant", "ns=1;s=plant/Multiple()", "1")
        write = "ns=1;s=plant", "ns=1;s=plant/Write()"
        assert (await run_probe("call", *write, "Setpoint", "double:3"))[1:] == [
            "Good",
            "  Outcome  'verified'  string",
        ]
        assert (await run_probe("call", *write, "Setpoint", "int16:3"))[1] == "Good"
        rejected = await run_probe("call", *write, "Setpoint", "string:high", expected=1)
        assert rejected[1:] == ["BadInvalidArgument", "  Value: BadTypeMismatch"]
        seen = await run_probe("subscribe", "ns=1;s=plant/Ramp", mode=SecurityMode.NONE)
        assert len(seen) > 3
        with pytest.raises(GatewayError, match="BadUserAccessDenied"):
            await run_probe("browse", login=Login("nobody", "secret"))

    async def scenario() -> None:
        async with live_plant(tmp_path) as server:
            server.set_state_dir(tmp_path)
            await run_actions(server)

    asyncio.run(scenario())


class SlowDevice:
    """A fake `OneShotClient` whose server returns a written value only after the device has reported it."""

    values = iter([1.0, 1.0, 1.0, 2.5])

    async def request(self, request: Any) -> Any:
        if isinstance(request, structures.WriteRequest):
            return structures.WriteResponse(results=[0])
        value = DataValue(Variant(BuiltInType.DOUBLE, next(self.values)))
        return structures.ReadResponse(results=[value])


def test_a_written_value_is_shown_once_the_device_has_it():
    lines: list[str] = []
    options = Options("", None, Login(), Path(), 1, for_s=1, within_s=1, is_sure=True)
    run(write_value(SlowDevice(), NodeId(1, "sp"), "2.5", options, lines.append))
    assert lines == ["Good, now 2.5  double"]


def test_untrusted_probe_error_gives_trust_command(tmp_path):
    async def scenario() -> None:
        async with live_plant(tmp_path) as server:
            with pytest.raises(
                RemoteProtocolError,
                match=r"not trusted yet: gateway opcua trust Edge-Gateway-localhost-\w{16}$",
            ):
                await Probe(tmp_path, url_of(server))("browse")

    asyncio.run(scenario())


def test_connection_refused_is_reported(tmp_path):
    with pytest.raises(GatewayError, match="nothing is listening on that port"):
        asyncio.run(Probe(tmp_path, f"opc.tcp://127.0.0.1:{dead_port()}")("endpoints"))


@pytest.mark.interop
def test_probe_actions_against_asyncua_server(tmp_path):
    require("asyncua")
    from asyncua import Server, ua
    from asyncua.crypto.permission_rules import User, UserRole
    from asyncua.server.user_managers import UserManager

    class Users(UserManager):
        def get_user(
            self, iserver: Any, username: Any = None, password: Any = None, certificate: Any = None
        ) -> Any:
            is_known = username is None or (username, password) == ("anna", "secret word")
            return User(role=UserRole.Admin) if is_known else None

    async def scenario() -> None:
        logging.getLogger("asyncua").setLevel(logging.ERROR)
        server = Server(user_manager=Users())
        await server.init()
        identity = CertificateFolder(tmp_path / "theirs").open_identity("urn:theirs", ["localhost"], WALL_NS)
        assert identity.certificate
        await server.load_certificate(str(tmp_path / "theirs/own/certificate.der"))
        await server.load_private_key(str(tmp_path / "theirs/own/key.pem"))
        server.set_security_policy([ua.SecurityPolicyType.Basic256Sha256_SignAndEncrypt])
        server.set_endpoint("opc.tcp://127.0.0.1:0/")
        space = await server.register_namespace("urn:acme")
        node = await server.nodes.objects.add_variable_with_id(
            ua.NodeId("Temp", space), ua.QualifiedName("Temp"), ua.Variant.double(21.5)
        )
        await node.set_writable()

        async def stretch(_parent: Any, *inputs: ua.Variant) -> list[ua.Variant]:
            duration, factors = inputs
            return [ua.Variant([duration.Value * factor for factor in factors.Value], ua.VariantType.Double)]

        arguments = [
            ua.Argument(Name="time", DataType=ua.NodeId(ua.ObjectIds.Duration), ValueRank=-1),
            ua.Argument(Name="by", DataType=ua.NodeId(ua.ObjectIds.Int32), ValueRank=1, ArrayDimensions=[0]),
        ]
        await server.nodes.objects.add_method_with_id(
            ua.NodeId("Stretch", space),
            ua.QualifiedName("Stretch"),
            stretch,
            arguments,
            [ua.Argument.scalar(ua.NodeIds.Double)],
        )
        async with server:
            port = server.bserver.port
            run_probe = Probe(tmp_path, f"opc.tcp://127.0.0.1:{port}/", login=Login("anna", "secret word"))
            assert "Temp  ns=2;s=Temp  variable" in "".join(await run_probe("browse"))
            assert (await run_probe("write", "ns=2;s=Temp", "7.25"))[1].startswith("Good, now 7.25")
            called = await run_probe("call", "i=85", "ns=2;s=Stretch", "1.5", "2, 3")
            assert called[1] == "Good"
            assert "[3, 4.5]" in called[2]
            # A response timeout of more than twice the session timeout must not let the session expire.
            seen = await run_probe("subscribe", "ns=2;s=Temp", within_s=150, for_s=2)
            assert seen[1].startswith("ns=2;s=Temp  7.25")
            assert (await run_probe("read", "nsu=urn:acme;s=Temp", login=Login()))[1].endswith("double")

    asyncio.run(scenario())


def test_typed_values_are_parsed():
    assert parse_value(BuiltInType.BOOLEAN, "ON") is True
    assert parse_value(BuiltInType.UINT16, "7") == 7
    assert parse_value(BuiltInType.LOCALIZED_TEXT, "x") == LocalizedText("x")
    assert parse_value(BuiltInType.DATE_TIME, "1970-01-01T01:00:00+01:00") == 0
    assert parse_variant(BuiltInType.INT16, "1, -2", is_array=True) == Variant(BuiltInType.INT16, [1, -2])
    assert parse_variant(BuiltInType.INT16, "", is_array=True) == Variant(BuiltInType.INT16, [])
    for text, variant in (
        ("uint64:18446744073709551615", Variant(BuiltInType.UINT64, (1 << 64) - 1)),
        ("true", Variant(BuiltInType.BOOLEAN, True)),
        ("7", Variant(BuiltInType.DOUBLE, 7.0)),
        ("line: 7", Variant(BuiltInType.STRING, "line: 7")),
    ):
        assert parse_variant(BuiltInType.VARIANT, text) == variant
    for kind, text in (
        (BuiltInType.SBYTE, "128"),
        (BuiltInType.UINT16, "-1"),
        (BuiltInType.FLOAT, "1e39"),
        (BuiltInType.BOOLEAN, "maybe"),
        (BuiltInType.INT32, "1.5"),
        (BuiltInType.GUID, "x"),
    ):
        with pytest.raises(click.UsageError, match="expected"):
            parse_value(kind, text)


@pytest.mark.parametrize(
    ("words", "fault"),
    [
        (["10.0.0.5:1x", "endpoints"], "the port '1x'"),
        (["http://10.0.0.5", "endpoints"], "expected a URL such as opc.tcp://"),
        (["10.0.0.5", "fly"], "expected endpoints, browse"),
        (["10.0.0.5"], "found '', expected endpoints"),
        (["10.0.0.5", "read"], "found nothing as arguments"),
        (["10.0.0.5", "write", "i=1"], "found i=1 as arguments"),
    ],
)
def test_usage_errors_are_reported_before_connecting(words, fault):
    result = CliRunner().invoke(probe_command, words)
    assert result.exit_code == 2
    assert fault in result.output


def test_server_without_usable_endpoint_is_reported():
    with pytest.raises(GatewayError, match="no suitable endpoint; the server offers: none"):
        choose_security([], server_identity(), mode=None)


def test_status_of_error_or_aborted_response_is_reported():
    """Many servers send only the status code, without a reason text."""
    status = (0x80B90000).to_bytes(4, "little")  # BadResponseTooLarge
    assert format_error(b"ERRF\x10\0\0\0" + status + b"\xff\xff\xff\xff") == "BadResponseTooLarge"
    assert format_error(error_message(0x80B90000, "é" * 4096)).startswith("BadResponseTooLarge: éé")
    assert len(error_message(0x80B90000, "é" * 4096)) == 16 + 4096
    client = ClientChannel("opc.tcp://server", Security(), bytes)
    client._conversation.add_token(Token(1, SecurityMode.NONE, None, None, 10), use_now=True, now_ns=0)
    body = (1).to_bytes(4, "little") * 2 + status + b"\xff\xff\xff\xff"
    chunk = b"MSGA" + (16 + len(body)).to_bytes(4, "little") + bytes(4) + (1).to_bytes(4, "little") + body
    with pytest.raises(RemoteProtocolError, match=r"aborted its response: BadResponseTooLarge$"):
        client.receive(chunk, 0)
