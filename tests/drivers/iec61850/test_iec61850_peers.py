"""The client against libiec61850 and open61850, and its frames in Wireshark."""

import asyncio
import subprocess
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path

import pytest

from driver_conformance import listen
from drivers.iec61850.browse import Directory
from gateway.core.command import Outcome
from gateway.features.demo.ports import free_port
from tests.drivers.iec61850.relay_rig import REPORTS, Store, feeder, running, until
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

pytestmark = pytest.mark.interop
LEVEL = {"level": {"at": "LD0/GGIO1.An0.mag.f", "type": "float"}}
SCL = """<SCL xmlns="http://www.iec.ch/61850/2003/SCL"><IED name="Q1"><AccessPoint name="S1"><Server><LDevice inst="LD0">
<LN0 lnClass="LLN0" inst="" lnType="L0"><DataSet name="all"><FCDA ldInst="LD0" lnClass="GGIO" lnInst="1" doName="An0" fc="MX"/></DataSet>
<ReportControl name="brcb" datSet="all" confRev="1" buffered="true"><TrgOps dchg="true" qchg="true" gi="true"/><OptFields/><RptEnabled max="2"/></ReportControl>
<ReportControl name="urcb" datSet="all" confRev="1"><TrgOps dchg="true" qchg="true" gi="true"/><OptFields/><RptEnabled max="2"/></ReportControl>
</LN0><LN lnClass="GGIO" inst="1" lnType="G"/></LDevice></Server></AccessPoint></IED><DataTypeTemplates>
<LNodeType id="L0" lnClass="LLN0"/><LNodeType id="G" lnClass="GGIO"><DO name="An0" type="MV"/></LNodeType>
<DOType id="MV" cdc="MV"><DA name="mag" fc="MX" bType="Struct" type="A" dchg="true"/><DA name="q" fc="MX" bType="Quality" qchg="true"/>
<DA name="t" fc="MX" bType="Timestamp"/></DOType><DAType id="A"><BDA name="f" bType="FLOAT32"/></DAType></DataTypeTemplates></SCL>"""  # noqa: E501


@contextmanager
def peer(name, folder, *arguments):
    """Yield a server's port, and a function that sets its first measurement."""
    port, is_open = free_port(), name == "open61850"
    (folder / "q1.cid").write_text(SCL)
    command = [Path(__file__).with_name("libiec61850_peer.py"), str(port), *arguments]
    if is_open:
        command = ["-m", "open61850.server", folder / "q1.cid", "--host", "127.0.0.1", "--port", str(port)]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen([require(name), *command], text=True, bufsize=1, **pipes) as process:

        def set_value(value):
            print(
                f"Q1LD0/GGIO1$MX$An0$mag$f {value}" if is_open else f"1 {value} {value}", file=process.stdin
            )
            assert process.stdout.readline().startswith(("done", "Q1LD0"))

        try:
            assert process.stdout.readline().startswith(("ready", "open61850-server: Q1"))
            yield port, set_value
        finally:
            process.kill()


@pytest.mark.parametrize("name", ["libiec61850", "open61850"])
def test_buffered_events_arrive_once_across_a_kill(name, tmp_path):
    async def scenario(port, set_value):
        store = Store()
        keys = {
            "tags": LEVEL,
            "reports": ["LD0/LLN0.brcb"],
            "instance": 1,
            "store": store,
            "link": {"timeout": "3s"},
        }
        async with running(tmp_path, port, **keys) as site:
            await site.shows("level", 0)
            for value in (1, 2, 3):
                set_value(value)
            await site.shows("level", 3)
        for value in (4, 5, 6):
            set_value(value)
        async with running(tmp_path, port, **keys) as site:
            await until(lambda: 6 in store.events("level"))
            set_value(7)
            await site.shows("level", 7)
            assert store.events("level") == [1, 2, 3, 4, 5, 6, 7]
            assert not site.report().losses

    with peer(name, tmp_path) as server:
        asyncio.run(scenario(*server))


@pytest.mark.parametrize("name", ["libiec61850", "open61850"])
def test_polling_unbuffered_reports_and_browsing(name, tmp_path):
    async def scenario(port, set_value):
        for value, reports in enumerate(([], ["LD0/LLN0.urcb01"])):
            async with running(tmp_path, port, tags=LEVEL, reports=reports) as site:
                await site.shows("level", value)
                set_value(value + 1)
                await site.shows("level", value + 1)
                assert not site.problem()
                directory = Directory(site.driver.client)
                assert "Q1LD0/GGIO1.An0" in await directory.children("Q1LD0/GGIO1")
                assert (await directory.read(await directory.attributes("Q1LD0/GGIO1.An0")))[0] == (
                    value + 1,
                    0,
                )
        assert site.store.events("level") == [2]

    with peer(name, tmp_path) as server:
        asyncio.run(scenario(*server))


def test_four_control_models_with_a_password(tmp_path):
    async def scenario(port):
        tags = {f"b{n}": {"at": f"LD0/CSWI{n}.Pos.stVal", "type": "double", "write": {}} for n in range(1, 6)}
        async with running(tmp_path, port, tags=tags, link={"password_file": "password"}) as site:
            for tag in ("b1", "b2", "b3", "b4"):
                for value in (2, 1):
                    result = await site.command(tag, value)
                    assert result.outcome is Outcome.SENT, (tag, result)
                    await site.shows(tag, value)
            result = await site.command("b5", 2)
            assert (result.outcome, result.reason[-23:]) == (Outcome.REJECTED, "blocked by interlocking")
        async with running(tmp_path, port, tags=tags, waits=False) as site:
            await until(lambda: "password_file" in site.report().reason)

    (tmp_path / "password").write_text("secret\n")
    with peer("libiec61850", tmp_path, "secret") as (port, _):
        asyncio.run(scenario(port))


def test_wireshark_decodes_our_frames(tmp_path):
    tshark, text2pcap, lines = require("tshark"), require("text2pcap"), []

    async def scenario():
        relay = feeder(members=[])

        async def record(reader, writer):
            read, write = reader.read, writer.write

            async def recorded_read(size):
                received = await read(size)
                lines.extend([f"I 0000 {received.hex(' ')}"] if received else [])
                return received

            reader.read = recorded_read
            writer.write = lambda sent: (lines.append(f"O 0000 {sent.hex(' ')}"), write(sent))
            await relay.serve(reader, writer)

        link = {
            "password_file": "password",
            "remote": {"ae_qualifier": 300, "psel": "0000a1", "ssel": "00a2", "tsel": "00a3"},
            "local": {"ae_qualifier": 33, "psel": "b1", "ssel": "0000b2", "tsel": "00b3"},
        }
        keys = {"reports": [{"at": REPORTS["reports"][0], "create_data_set": True}], "instance": 3}
        async with AsyncExitStack() as stack:
            port = await listen(stack, record)
            async with running(tmp_path, port, link=link, **keys) as site:
                assert (await site.command("breaker", 2)).outcome is Outcome.SENT
                await Directory(site.driver.client).blocks()

    (tmp_path / "password").write_text("secret")
    asyncio.run(scenario())
    (tmp_path / "frames.txt").write_text("\n".join(lines) + "\n")
    options = {
        "cwd": tmp_path,
        "capture_output": True,
        "text": True,
        "timeout": scaled_timeout(60),
    }
    subprocess.run([text2pcap, "-D", "-T", "50000,102", "frames.txt", "frames.pcap"], check=True, **options)
    decoded = subprocess.run([tshark, "-r", "frames.pcap", "-V"], check=True, **options).stdout
    assert [line for line in decoded.splitlines() if "Malformed" in line or "Expert Info" in line] == []
    for text in (
        "initiate-RequestPDU",
        "charstring: secret",
        "defineNamedVariableList",
        "getNameList",
        "$Oper",
    ):
        assert text in decoded
    addresses = {
        "acse.aso_qualifier_form2": "300,33",  # called, calling
        "pres.called_presentation_selector": "0000a1",
        "ses.called_session_selector": "00a2",
        "cotp.dst-tsap-bytes": "00a3",
        "pres.calling_presentation_selector": "b1",
        "ses.calling_session_selector": "0000b2",
        "cotp.src-tsap-bytes": "00b3",
    }
    command = [tshark, "-r", "frames.pcap", "-Y", "tcp.dstport == 102", "-T", "fields"]
    rows = subprocess.run([*command, *(f"-e{name}" for name in addresses)], check=True, **options).stdout
    columns = zip(*(row.split("\t") for row in rows.splitlines()), strict=True)
    assert dict(zip(addresses, map("".join, columns), strict=True)) == addresses
