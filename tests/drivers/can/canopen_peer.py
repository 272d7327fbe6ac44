"""The package `canopen` in a process of its own, asked line by line: as a node, or as the master of one.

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
    """Answers each line with one of JSON."""
    role, channel, sheet, number = sys.argv[1:]
    canopen.sdo.SdoClient.RESPONSE_TIMEOUT = 30  # 0.3 s are too few for a busy machine
    network = canopen.Network()
    network.connect(interface="slcan", channel=channel, sleep_after_open=0, ttyBaudrate=115200)
    found: list[Any] = []
    if role == "node":
        node = canopen.LocalNode(int(number), sheet)
        network.add_node(node)
    else:
        node = network.add_node(int(number), sheet)
        node.emcy.add_callback(lambda error: found.append([error.code, error.register, error.data.hex()]))
    for line in sys.stdin:
        command, *arguments = json.loads(line)
        try:
            answer = globals()[f"{role}_{command}"](node, found, *arguments)
        except Exception as error:  # noqa: BLE001 - it is the answer
            answer = {"error": f"{type(error).__name__}: {error}"}
        print(json.dumps(answer), flush=True)


# As a node


def node_set(node: Any, _: list[Any], name: str, value: Any) -> None:
    """Give an object a value."""
    node.sdo[name].raw = value


def node_get(node: Any, _: list[Any], name: str) -> Any:
    """The value of an object."""
    return node.sdo[name].raw


def node_heartbeat(node: Any, _: list[Any], period_ms: int) -> None:
    """Send heartbeats; 0 ends them."""
    if period_ms:
        node.nmt.start_heartbeat(period_ms)
    else:
        node.nmt.stop_heartbeat()


def node_state(node: Any, _: list[Any]) -> str:
    """The state that the master has ordered."""
    return str(node.nmt.state)


def node_emergency(node: Any, _: list[Any], code: int, register: int) -> None:
    """Report a fault."""
    node.emcy.send(code, register, b"\x07")


def node_send(node: Any, _: list[Any], pdo: int) -> None:
    """Send a PDO."""
    node.tpdo.read()
    node.tpdo[pdo].cob_id = 0x80 + 0x100 * pdo + node.id
    node.tpdo[pdo].transmit()


# As a master


def master_read(node: Any, _: list[Any], index: int, subindex: int) -> Any:
    """An object by SDO."""
    entry = node.object_dictionary[index]
    value = node.sdo[index].raw if isinstance(entry, canopen.objectdictionary.ODVariable) else None
    return node.sdo[index][subindex].raw if value is None else value


def master_write(node: Any, _: list[Any], index: int, value: Any) -> None:
    """An object by SDO."""
    node.sdo[index].raw = value


def master_order(node: Any, _: list[Any], state: str) -> str:
    """Order a state, and wait for the heartbeat that tells it."""
    node.nmt.state = state
    limit = time.monotonic() + 10
    while node.nmt.state != state and time.monotonic() < limit:
        node.nmt.wait_for_heartbeat(10)
    return str(node.nmt.state)


def master_listen(node: Any, _: list[Any]) -> None:
    """Receive PDOs from now on, by the mapping that the node tells."""
    node.tpdo.read()


def master_pdo(node: Any, _: list[Any], number: int) -> dict[str, Any]:
    """What the last PDO brought."""
    return {variable.name: variable.raw for variable in node.tpdo[number]}


def master_set_by_pdo(node: Any, _: list[Any], number: int, name: str, value: Any) -> None:
    """Send a PDO to the node."""
    node.rpdo.read()
    node.rpdo[number][name].raw = value
    node.rpdo[number].transmit()


def master_emergencies(_: Any, found: list[Any]) -> list[Any]:
    """What the node has reported."""
    return found


if __name__ == "__main__":
    can.rc = {}
    main()
