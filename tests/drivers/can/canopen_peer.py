"""Run the `canopen` package as a node or master in a subprocess that reads one command per line.

python canopen_peer.py node|master ADAPTER EDS NUMBER
"""

from __future__ import annotations

import json
import sys
import time
from typing import Any

import can
import canopen


def main() -> None:
    """Respond to each input line with one line of JSON."""
    role, channel, sheet, number = sys.argv[1:]
    canopen.sdo.SdoClient.RESPONSE_TIMEOUT = 30  # the default of 0.3 s is too short on a busy machine
    network = canopen.Network()
    network.connect(interface="slcan", channel=channel, sleep_after_open=0, ttyBaudrate=115200)
    emergencies: list[Any] = []
    if role == "node":
        node = canopen.LocalNode(int(number), sheet)
        network.add_node(node)
    else:
        node = network.add_node(int(number), sheet)
        node.emcy.add_callback(
            lambda error: emergencies.append([error.code, error.register, error.data.hex()])
        )
    for line in sys.stdin:
        command, *arguments = json.loads(line)
        try:
            response = globals()[f"{role}_{command}"](node, emergencies, *arguments)
        except Exception as error:  # noqa: BLE001 - the error is returned as the response
            response = {"error": f"{type(error).__name__}: {error}"}
        print(json.dumps(response), flush=True)


# Node commands


def node_set(node: Any, _: list[Any], name: str, value: Any) -> None:
    """Set the value of an object."""
    node.sdo[name].raw = value


def node_get(node: Any, _: list[Any], name: str) -> Any:
    """Return the value of an object."""
    return node.sdo[name].raw


def node_heartbeat(node: Any, _: list[Any], period_ms: int) -> None:
    """Start sending heartbeats, or stop if `period_ms` is 0."""
    if period_ms:
        node.nmt.start_heartbeat(period_ms)
    else:
        node.nmt.stop_heartbeat()


def node_state(node: Any, _: list[Any]) -> str:
    """Return the NMT state that the master has commanded."""
    return str(node.nmt.state)


def node_emergency(node: Any, _: list[Any], code: int, register: int) -> None:
    """Send an emergency message."""
    node.emcy.send(code, register, b"\x07")


def node_send(node: Any, _: list[Any], pdo: int) -> None:
    """Send a PDO."""
    node.tpdo.read()
    node.tpdo[pdo].cob_id = 0x80 + 0x100 * pdo + node.id
    node.tpdo[pdo].transmit()


# Master commands


def master_read(node: Any, _: list[Any], index: int, subindex: int) -> Any:
    """Read an object by SDO."""
    entry = node.object_dictionary[index]
    value = node.sdo[index].raw if isinstance(entry, canopen.objectdictionary.ODVariable) else None
    return node.sdo[index][subindex].raw if value is None else value


def master_write(node: Any, _: list[Any], index: int, value: Any) -> None:
    """Write an object by SDO."""
    node.sdo[index].raw = value


def master_order(node: Any, _: list[Any], state: str) -> str:
    """Command an NMT state, and wait for a heartbeat that reports it."""
    node.nmt.state = state
    limit = time.monotonic() + 10
    while node.nmt.state != state and time.monotonic() < limit:
        node.nmt.wait_for_heartbeat(10)
    return str(node.nmt.state)


def master_listen(node: Any, _: list[Any]) -> None:
    """Read the node's PDO mapping and start receiving PDOs."""
    node.tpdo.read()


def master_pdo(node: Any, _: list[Any], number: int) -> dict[str, Any]:
    """Return the values in the last PDO received."""
    return {variable.name: variable.raw for variable in node.tpdo[number]}


def master_set_by_pdo(node: Any, _: list[Any], number: int, name: str, value: Any) -> None:
    """Send a PDO to the node."""
    node.rpdo.read()
    node.rpdo[number][name].raw = value
    node.rpdo[number].transmit()


def master_emergencies(_: Any, emergencies: list[Any]) -> list[Any]:
    """Return the emergencies that the node has reported."""
    return emergencies


if __name__ == "__main__":
    can.rc = {}
    main()
