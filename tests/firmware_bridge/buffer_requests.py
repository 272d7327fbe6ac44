"""Requests for buffers that the agent answers, but that the gateway never sends."""

from firmware_bridge.agent_client import BUFFER


async def read_buffer(agent, handle):
    data = b""
    while True:
        response = await agent._board.request(agent._group, BUFFER, {"handle": handle, "off": len(data)})
        data += response["data"]
        if not response["data"] or len(data) >= response["len"]:
            return data


async def free_buffer(agent, handle):
    await agent._change(BUFFER, {"handle": handle, "ms": 0})
