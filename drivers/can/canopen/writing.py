"""Executes commands on a CANopen node: writes objects by SDO or PDO, and changes its NMT state."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from typing import Final

from drivers.can.canopen.node import Node
from drivers.can.canopen.pdo import ObjectKey, Pdo
from drivers.can.canopen.plan import ObjectTag
from drivers.can.canopen.sdo_channel import Transfer
from drivers.can.protocol import Sender
from drivers.can.wire.canopen.abort_codes import WRITE_REJECTED
from drivers.can.wire.canopen.network import NMT, NmtCommand, State, nmt_data
from drivers.can.wire.canopen.sdo_client import SdoResult
from gateway.config.parsing.scalars import choice
from gateway.core.command import Command, CommandResult, Outcome, RejectionCause
from gateway.core.errors import LinkError
from gateway.core.pair.late_inhibition import inhibition_check
from gateway.core.point import Value

NMT_COMMANDS: Final = {
    "start": NmtCommand.START,
    "stop": NmtCommand.STOP,
    "pre-operational": NmtCommand.PRE_OPERATIONAL,
    "reset": NmtCommand.RESET_NODE,
    "reset-communication": NmtCommand.RESET_COMMUNICATION,
    "operational": NmtCommand.START,  # state names, as the tag reports them
    "stopped": NmtCommand.STOP,
}


class WriteRejectedError(Exception):
    """The write was rejected, and nothing was written."""

    def __init__(self, reason: str, cause: RejectionCause, *, is_transient: bool = False) -> None:
        super().__init__(reason)
        self.cause: Final = cause
        self.is_transient: Final = is_transient


def rejection_reason(tag: ObjectTag | None, value: Value) -> str:
    """Return why a value cannot be written, or an empty string.

    A `tag` of None means the node's NMT state.
    """
    if tag is None:
        if isinstance(value, str) and value in NMT_COMMANDS:
            return ""
        return f"found {value!r}, expected {choice(value, NMT_COMMANDS)}"
    try:
        tag.data_type.encode(value)
    except ValueError as error:
        return str(error)
    limits = None if tag.described is None else tag.described.limits
    if limits is not None and isinstance(value, int | float) and not limits[0] <= value <= limits[1]:
        return f"found {value:g}, expected {limits[0]} to {limits[1]} according to the node's data sheet"
    return ""


async def write(
    node: Node, tags: Sequence[ObjectTag], commands: Sequence[Command], sender: Sender
) -> CommandResult | None:
    """Write the object of each command, or without `tags`, send an NMT command. See `BusProtocol.write`."""
    command = commands[0]
    try:
        if not tags:
            data = nmt_data(NMT_COMMANDS[str(command.value)], node.plan.number)
            await sender.send(
                (NMT, data, 0),
                deadline_ns=command.deadline_monotonic_ns,
                is_withdrawn=inhibition_check(command),
            )
            node.on_nmt_command(data)
            return None
        if node.is_offline or node.state is State.STOPPED:
            reason = "is not responding" if node.is_offline else "is stopped"
            raise WriteRejectedError(
                f"node {node.plan.number} {reason}", RejectionCause.OFFLINE, is_transient=True
            )
        values = {
            tag.place: tag.data_type.encode(item.value) for tag, item in zip(tags, commands, strict=True)
        }
        if (pdo := find_pdo(node, values.keys())) is None:
            if len(tags) > 1:
                reason = f"the PDO mapping of node {node.plan.number} has changed"
                raise WriteRejectedError(reason, RejectionCause.OFFLINE, is_transient=True)
            tag = tags[0]
            result = await _transfer(node, tag.place, values[tag.place], command)
            if result.is_silent:
                return command.result(Outcome.UNKNOWN, f"node {node.plan.number} did not confirm the write")
            if result.abort and not (result.is_refused and result.abort in WRITE_REJECTED):
                node.refresh(tag)
                return command.result(
                    Outcome.UNKNOWN, f"{tag}: {result.reason}; the node may have accepted the value"
                )
            if result.abort:
                raise WriteRejectedError(f"{tag}: {result.reason}", RejectionCause.DEVICE)
        else:
            checks = [inhibition_check(item) for item in commands]
            async with node.pdo_lock:
                await sender.send(
                    (pdo.identifier, await _build_pdo_data(node, pdo, values, command), 0),
                    deadline_ns=command.deadline_monotonic_ns,
                    is_withdrawn=lambda: any(check() for check in checks),
                )
    except WriteRejectedError as rejection:
        return command.result(
            Outcome.REJECTED, str(rejection), cause=rejection.cause, is_transient=rejection.is_transient
        )
    except LinkError as error:
        return command.result(Outcome.REJECTED, str(error), cause=RejectionCause.OFFLINE, is_transient=True)
    except TimeoutError:
        return command.result(Outcome.EXPIRED, "the transmit queue was full")
    for tag in tags:
        node.refresh(tag)
    return None


def find_pdo(node: Node, keys: Collection[ObjectKey]) -> Pdo | None:
    """Return the PDO in which the gateway writes all of these objects, or None."""
    pdos = node.received if node.plan.keys.write_by == "pdo" else ()
    return next((pdo for pdo in pdos if {mapped.place for mapped in pdo.objects}.issuperset(keys)), None)


async def _build_pdo_data(node: Node, pdo: Pdo, values: Mapping[ObjectKey, bytes], command: Command) -> bytes:
    """Return PDO data with new values for some objects.

    The other objects keep their values, read from the node.
    """
    if node.state not in {None, State.OPERATIONAL}:
        reason = f"node {node.plan.number} accepts PDOs only while it is operational"
        raise WriteRejectedError(reason, RejectionCause.OFFLINE, is_transient=True)
    bits = 0
    for mapped in pdo.objects:
        if (data := values.get(mapped.place)) is None:
            result = await _transfer(node, mapped.place, None, command)
            if result.abort:
                other = f"0x{mapped.place[0]:04X}/{mapped.place[1]}"
                reason = f"{other} is in the same PDO, and its value cannot be read: {result.reason}"
                raise WriteRejectedError(reason, RejectionCause.DEVICE)
            data = result.data
        value = int.from_bytes(data, "little")
        bits |= (value & (1 << mapped.length) - 1) << mapped.start
    return bits.to_bytes(pdo.length, "little")


async def _transfer(node: Node, key: ObjectKey, value: bytes | None, command: Command) -> SdoResult:
    completed: asyncio.Future[SdoResult | None] = asyncio.get_running_loop().create_future()

    def on_done(result: SdoResult | None, _time_ns: int = 0) -> None:
        if not completed.done():
            completed.set_result(result)

    def is_withdrawn() -> bool:  # a request can wait for the adapter for longer than `sdo_timeout`
        return completed.done() or is_inhibited()

    latest_ns, is_inhibited = command.deadline_monotonic_ns, inhibition_check(command)
    node.request(Transfer(key, on_done, value, latest_ns, partial(on_done, None), is_withdrawn))
    result = await completed
    if result is None:
        raise WriteRejectedError(
            "the request to the node could not be sent in time", RejectionCause.OFFLINE, is_transient=True
        )
    return result
