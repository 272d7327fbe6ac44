"""Benchmark: the OPC UA server's CPU per notification compared with asyncua's, for varying numbers of items
and clients.

Both servers hold the same points, and the same clients count the notifications. The gateway changes all
points every 100 ms. asyncua may need longer than that for one change, so it is given a number of changes to
make and is measured until the last notification has arrived. All cases together take up to ten minutes,
mostly for asyncua to create 100,000 items.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import product
from pathlib import Path
from subprocess import DEVNULL, PIPE, Popen
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

from cryptography import x509

from bench.harness.rig import RigError
from bench.harness.rows import Figures, Plan
from drivers.opcua.security.certificates import CertificateFolder
from tests.drivers.opcua.costs import PERIOD_S, Subscriber, cpu_s, cpu_while, print_port, running
from tests.drivers.opcua.scripted_client import ScriptedClient, der

ITEMS: Final = (1000, 10_000)
CLIENTS: Final = (1, 10)
CHANGES_MAX: Final = 20  # changes of asyncua's points per measurement
NOTIFICATIONS: Final = 20_000  # approximate number of notifications per asyncua measurement
IDLE_S: Final = 0.3  # a server that uses no CPU for this long has sent everything


class NotificationCase(NamedTuple):
    """One benchmark case: the numbers of items and clients, and whether the channel is encrypted."""

    items: int
    clients: int
    is_encrypted: bool

    def __str__(self) -> str:
        clients_text = "1 client" if self.clients == 1 else f"{self.clients} clients"
        return f"{self.items:,} items, {clients_text}, {'encrypted' if self.is_encrypted else 'policy None'}"


class NotificationCost(NamedTuple):
    """One server's result for one case."""

    us: float  # CPU time per notification
    share: float  # fraction delivered of the notifications expected if each item changes every 100 ms


CASES: Final = [NotificationCase(*parameters) for parameters in product(ITEMS, CLIENTS, (False, True))]


def measure_notifications(plan: Plan, cases: Sequence[NotificationCase] = CASES) -> Figures:
    """Measure each case on both servers."""
    try:
        gateway_costs, asyncua_costs = (
            _measure_gateway(cases, min(plan.window_s, 3.0)),
            _measure_asyncua(cases),
        )
    except OSError as error:  # a server that cannot keep up may disconnect its clients
        raise RigError(f"a client lost its connection to the server: {error}") from error
    figures = Figures(row="opcua notifications")
    figures.extra["notification x"] = max(gateway_costs[case].us / asyncua_costs[case].us for case in cases)
    for case in cases:
        cost, other = gateway_costs[case], asyncua_costs[case]
        figures.lines.append(
            f"{case}: {cost.us:.2f} us of CPU per notification, {cost.share:.0%} delivered in time; "
            f"asyncua {other.us:.0f} us, {other.share:.0%}; {cost.us / other.us:.3f} x"
        )
    return figures


@contextmanager
def _subscribe_clients(
    port: int, space: int, case: NotificationCase, folder: Path
) -> Iterator[list[Subscriber]]:
    (path,) = (folder / "pki/own").glob("*.der")
    certificate = x509.load_der_x509_certificate(path.read_bytes()) if case.is_encrypted else None
    names = [f"plant/t{n}" for n in range(case.items)]
    clients = [Subscriber(port, space, names, certificate, is_begun=False) for _ in range(case.clients)]
    for client in clients:  # start only now: creating all clients takes so long that the first would time out
        client.start()
    try:
        yield clients
    finally:
        for client in clients:
            client.close()


def _measure_gateway(
    cases: Sequence[NotificationCase], window_s: float
) -> dict[NotificationCase, NotificationCost]:
    costs: dict[NotificationCase, NotificationCost] = {}
    with TemporaryDirectory() as name, running("ours", max(ITEMS), name) as (process, port):
        folder = Path(name)
        (folder / "pki/trusted/bench.der").write_bytes(der(ScriptedClient().certificate))
        idle_s = cpu_while(process, window_s, [])
        for case in cases:
            with _subscribe_clients(port, 1, case, folder) as clients:
                cpu_while(process, 0.5, clients)
                before = _count_notifications(clients)
                busy_s = cpu_while(process, window_s, clients)
                count = _count_notifications(clients) - before
            expected = case.items * case.clients * window_s / PERIOD_S
            costs[case] = NotificationCost((busy_s - idle_s) / count * 1e6, min(count / expected, 1.0))
    return costs


def _measure_asyncua(cases: Sequence[NotificationCase]) -> dict[NotificationCase, NotificationCost]:
    costs: dict[NotificationCase, NotificationCost] = {}
    with TemporaryDirectory() as name:
        folder = Path(name)
        command = [sys.executable, "-m", "bench.fieldbus.opcua_notifications", name]
        with Popen(command, stdin=PIPE, stdout=PIPE, stderr=DEVNULL, text=True) as process:
            try:
                port = int(_read_output_line(process))
                write_s = {items: _measure_changes(process, items, 3, [])[0] / 3 for items in ITEMS}
                for case in cases:
                    changes = NOTIFICATIONS // (case.items * case.clients)
                    changes = max(1, min(changes, CHANGES_MAX))
                    with _subscribe_clients(port, 2, case, folder) as clients:
                        _wait_until_idle(process, clients)
                        before = _count_notifications(clients)
                        busy_s, took_s = _measure_changes(process, case.items, changes, clients)
                        count = _count_notifications(clients) - before
                    expected = case.items * case.clients * max(took_s / PERIOD_S, changes)
                    cost_s = busy_s - changes * write_s[case.items]
                    costs[case] = NotificationCost(cost_s / count * 1e6, min(count / expected, 1.0))
            finally:
                process.kill()
    return costs


def _measure_changes(
    process: Popen[str], items: int, changes: int, clients: Sequence[Subscriber]
) -> tuple[float, float]:
    """Have asyncua change its points and wait for all notifications. Return the CPU and elapsed seconds."""
    assert process.stdin is not None
    before_s, begin_s = cpu_s(process.pid), time.monotonic()
    process.stdin.write(f"{items} {changes}\n")
    process.stdin.flush()
    end_s = _wait_until_idle(process, clients)
    return cpu_s(process.pid) - before_s, end_s - begin_s


def _wait_until_idle(process: Popen[str], clients: Sequence[Subscriber]) -> float:
    """Drain the clients until the server is idle, and return the time at which it became idle."""
    used_s, since_s = cpu_s(process.pid), time.monotonic()
    while time.monotonic() < since_s + IDLE_S:
        for client in clients:
            client.consume_notifications()
        time.sleep(0.002)
        if (now_s := cpu_s(process.pid)) > used_s + 0.01:
            used_s, since_s = now_s, time.monotonic()
    return since_s


def _read_output_line(process: Popen[str]) -> str:
    assert process.stdout is not None
    return process.stdout.readline()


def _count_notifications(clients: Sequence[Subscriber]) -> int:
    return sum(client.count for client in clients)


async def run_asyncua_server(folder: Path) -> None:
    """Run an asyncua server. An input line `ITEMS CHANGES` changes ITEMS points CHANGES times."""
    from asyncua import Server, ua

    CertificateFolder(folder / "pki").open_identity("urn:bench", ["localhost"], time.time_ns())
    server = Server()
    await server.init()
    server.set_security_policy(
        [ua.SecurityPolicyType.NoSecurity, ua.SecurityPolicyType.Basic256Sha256_SignAndEncrypt]
    )
    (certificate,), (key,) = (folder / "pki/own").glob("*.der"), (folder / "pki/own").glob("*.pem")
    await server.load_certificate(str(certificate))
    await server.load_private_key(str(key))
    server.set_endpoint("opc.tcp://127.0.0.1:0/")
    space = await server.register_namespace("urn:bench")
    nodes = []
    for n in range(max(ITEMS)):
        if n % 100 == 0:  # adding all nodes to one folder would take minutes
            part = await server.nodes.objects.add_object(space, f"part {n // 100}")
        nodes.append(
            (
                await part.add_variable_with_id(
                    ua.NodeId(f"plant/t{n}", space), ua.QualifiedName(f"t{n}"), ua.Variant.double(0.0)
                )
            ).nodeid
        )
    loop, value = asyncio.get_running_loop(), 0
    async with server:
        print_port(server.bserver.port)
        while line := await loop.run_in_executor(None, sys.stdin.readline):
            items, changes = map(int, line.split())
            due_s = time.monotonic()
            for _ in range(changes):
                value += 1
                for node in nodes[:items]:
                    now = ua.DataValue(ua.Variant(float(value), ua.VariantType.Double))
                    await server.write_attribute_value(node, now)
                due_s = max(due_s + PERIOD_S, time.monotonic())
                await asyncio.sleep(due_s - time.monotonic())


if __name__ == "__main__":
    asyncio.run(run_asyncua_server(Path(sys.argv[1])))
