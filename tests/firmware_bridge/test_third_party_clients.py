"""The agent and the simulated board, queried by third-party clients."""

import asyncio
from functools import partial

import pytest

from tests.firmware_bridge.agent_board import KEY, LOOPBACK, boiler_board
from tests.firmware_bridge.image_files import image_file
from tests.firmware_bridge.simulator_command import simulated_board
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

pytestmark = pytest.mark.interop


def test_smpclient_works_with_the_agent_and_the_simulated_board(tmp_path):
    require("smpclient")
    from smpclient import SMPClient
    from smpclient.requests import os_management as system
    from smpclient.transport.udp import SMPUDPTransport

    async def query(port):
        transport = SMPUDPTransport()
        transport.connect = partial(transport.connect, port=port)
        async with asyncio.timeout(scaled_timeout(20)), SMPClient(transport, LOOPBACK) as client:
            assert (await client.request(system.EchoWrite(d="grüezi"))).r == "grüezi"
            assert (await client.request(system.MCUMgrParametersRead())).buf_size == 512
            tasks = (await client.request(system.TaskStatisticsRead())).tasks
            assert set(tasks) >= {"agent", "control"}
            rejected = await client.request(system.ResetWrite())
            assert rejected.rc.name == "EACCESSDENIED"

    key = tmp_path / "board.key"
    key.write_text(KEY)
    with boiler_board(tmp_path) as port, simulated_board("--key", str(key)) as (_, simulated_port):
        asyncio.run(query(port))
        asyncio.run(query(simulated_port))


def toolkit(port):
    require("mcumgr_toolkit")
    from mcumgr_toolkit import MCUmgrClient

    client = MCUmgrClient.udp(LOOPBACK, port, timeout_ms=int(scaled_timeout(2) * 1000))
    client.use_auto_frame_size()
    return client


def test_mcumgr_toolkit_works_with_the_agent(tmp_path):
    with boiler_board(tmp_path) as port:
        client = toolkit(port)
        client.check_connection()
        assert set(client.os_task_statistics()) == {"agent", "control"}
        with pytest.raises(RuntimeError, match="EACCESSDENIED"):
            client.os_system_reset()


def test_mcumgr_toolkit_works_with_the_simulated_board():
    with simulated_board() as (_, port):
        client = toolkit(port)
        client.check_connection()
        tasks = client.os_task_statistics()
        assert tasks["control"].prio == 5
        assert client.os_memory_pool_statistics()["messages"].nblks == 32
        data = bytes(range(256)) * 20
        client.fs_file_upload("/a", data)
        assert client.fs_file_download("/a") == data
        client.settings_write("boiler/limit", b"90")
        assert client.settings_read("boiler/limit") == b"90"
        new = image_file((2, 0, 1))
        client.image_upload(new)
        active, other = client.image_get_state()
        assert (active.version, other.version, other.pending) == ("1.4.0", "2.0.1", False)
        client.image_set_state(other.hash, confirm=False)
        client.os_system_reset()
        client.set_timeout_ms(100)
        while True:
            try:
                active, _ = client.image_get_state()
                break
            except RuntimeError:  # still booting
                pass
        assert (active.version, active.confirmed) == ("2.0.1", False)
