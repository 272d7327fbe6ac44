"""CPU time per notification: the gateway's server compared with asyncua's, using the same client.

Run `python -m tests.drivers.opcua.costs` to print a table. Each server runs in its own process and serves
values from memory.
"""

from __future__ import annotations

import asyncio
import os
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from cryptography import x509

from drivers.opcua import structures
from drivers.opcua.security.security_policies import NONE_URI
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.values import NodeId
from tests.drivers.opcua.live_plant import PLANT, live_plant
from tests.drivers.opcua.scripted_client import ScriptedClient, der
from tests.support.timeouts import scaled_timeout

PERIOD_S = 0.1
ENCRYPTED = "http://opcfoundation.org/UA/SecurityPolicy#Basic256Sha256"
TICKS_PER_S = os.sysconf("SC_CLK_TCK")


class Cost(NamedTuple):
    """The measurement result for one server."""

    notifications: int
    us: float  # CPU time per notification, above the load without clients


# Servers, which run until they are killed


async def serve_ours(points: int, folder: Path) -> None:
    head, _, _ = PLANT.partition("      Ramp:")
    tags = "".join(f'      t{n}: {{at: "hr:{2 * n % 60000}", type: float32}}\n' for n in range(points))
    text = f"{head}{tags}expose:\n  - {{link: mes, points: {{'*/*': {{}}}}}}\n".replace(
        "20ms", "100ms"
    ).replace("plant/Ramp", "*/*")
    scans = [tuple(float(n + cycle) for n in range(points)) for cycle in range(7)]
    async with live_plant(folder, text, lambda count: scans[count % 7], PERIOD_S) as server:
        print_port(server.listener.bound[1])
        await asyncio.Event().wait()


async def serve_asyncua(points: int, *, is_idle: bool = False) -> None:
    from asyncua import Server, ua

    server = Server()
    await server.init()
    server.set_security_policy([ua.SecurityPolicyType.NoSecurity])
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    server.set_endpoint(f"opc.tcp://127.0.0.1:{port}/")
    space = await server.register_namespace("urn:costs")
    nodes = []
    for n in range(points):
        if n % 100 == 0:  # adding all nodes to one folder would take minutes
            folder = await server.nodes.objects.add_object(space, f"part {n // 100}")
        node = await folder.add_variable_with_id(
            ua.NodeId(f"plant/t{n}", space), ua.QualifiedName(f"t{n}"), ua.Variant.double(0.0)
        )
        nodes.append(node.nodeid)
    async with server:
        print_port(port)
        if is_idle:
            await asyncio.Event().wait()
        cycle, due_s = 0, time.monotonic()
        while True:
            cycle += 1
            for n, node in enumerate(nodes):
                value = ua.DataValue(ua.Variant(float(n + cycle), ua.VariantType.Double))
                await server.write_attribute_value(node, value)
            due_s = max(due_s + PERIOD_S, time.monotonic())
            await asyncio.sleep(due_s - time.monotonic())


def print_port(port: int) -> None:
    sys.stdout.write(f"{port}\n")
    sys.stdout.flush()


# The client


class CountingClient(ScriptedClient):
    """A client that parses as little of each Publish response as possible, so that it is not
    the bottleneck.
    """

    def parse_publish_responses(self, data: bytes) -> list[tuple[int, int, int]]:
        """Return (subscription, sequence number, value count) for each Publish response."""
        bodies = [self.conversation.receive(chunk, 0) for chunk in self._reader.feed(data)]
        return [_parse_publish_response(message.body) for message in bodies if message is not None]


def _parse_publish_response(body: bytes) -> tuple[int, int, int]:
    """Parse a Publish response (Part 4, 5.14.5.2) with an empty string table and at most one notification."""
    at = 28
    subscription, available = struct.unpack_from("<Ii", body, at)
    at += 8 + 4 * max(available, 0) + 1
    sequence, _time, notifications = struct.unpack_from("<Iqi", body, at)
    count = struct.unpack_from("<i", body, at + 16 + 9)[0] if notifications > 0 else 0
    return subscription, sequence, count


class ConnectedClient:
    """A connection with a session. Node names refer to namespace `space`."""

    def __init__(self, port: int, space: int, certificate: x509.Certificate | None = None) -> None:
        self.space = space
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=scaled_timeout(10))
        secure = {"policy_uri": ENCRYPTED, "mode": SecurityMode.SIGN_AND_ENCRYPT, "server": certificate}
        self.client = CountingClient(**secure) if certificate else CountingClient(policy_uri=NONE_URI)
        self.url = f"opc.tcp://127.0.0.1:{port}/"
        self.socket.sendall(self.client.hello(url=self.url))
        self.wait(1)
        self.socket.sendall(self.client.open(lifetime_ms=3_600_000))
        self.wait(1)
        # The timeout must outlast the start-up of all clients, during which the first ones are idle.
        session = self.client.create_session(endpoint_url=self.url, requested_session_timeout=3_600_000.0)
        self.client.on_session_created(self.send_request(session))
        identity = structures.AnonymousIdentityToken(policy_id="anonymous")
        self.send_request(self.client.activate_session(identity))

    def send_request(self, request: Any) -> Any:
        self.socket.sendall(self.client.encode_request(request))
        (response,) = self.wait(1)
        assert not response.response_header.service_result, response
        return response

    def wait(self, count: int) -> list[Any]:
        messages: list[Any] = []
        while len(messages) < count:
            data = self.socket.recv(1 << 20)
            assert data, self.client.errors
            messages += self.client.receive(data)
        return messages

    def close(self) -> None:
        """Close the session, deleting its subscriptions, and then the connection."""
        request = structures.CloseSessionRequest(delete_subscriptions=True)
        self.socket.sendall(self.client.encode_request(request))
        while not any(isinstance(message, structures.CloseSessionResponse) for message in self.wait(1)):
            pass
        self.socket.close()

    def read(self, names: Sequence[str]) -> Any:
        """Read the values of the named nodes in one request."""
        nodes = [structures.ReadValueId(node_id=NodeId(self.space, name), attribute_id=13) for name in names]
        return self.send_request(structures.ReadRequest(nodes_to_read=nodes, timestamps_to_return=2)).results


class Subscriber(ConnectedClient):
    """A connection with one subscription that counts notifications."""

    def __init__(
        self,
        port: int,
        space: int,
        names: Sequence[str],
        certificate: x509.Certificate | None = None,
        *,
        is_begun: bool = True,
    ) -> None:
        """Create the subscription.

        If `is_begun` is false, no Publish request is sent until `start` is called.
        """
        super().__init__(port, space, certificate)
        self.count = 0
        created = self.send_request(
            structures.CreateSubscriptionRequest(
                requested_publishing_interval=PERIOD_S * 1000,
                requested_lifetime_count=10_000,
                requested_max_keep_alive_count=100,
                publishing_enabled=True,
            )
        )
        for first in range(0, len(names), 1000):
            items = [
                structures.MonitoredItemCreateRequest(
                    item_to_monitor=structures.ReadValueId(node_id=NodeId(space, name), attribute_id=13),
                    monitoring_mode=2,
                    requested_parameters=structures.MonitoringParameters(
                        client_handle=first + n, queue_size=1
                    ),
                )
                for n, name in enumerate(names[first : first + 1000])
            ]
            results = self.send_request(
                structures.CreateMonitoredItemsRequest(
                    subscription_id=created.subscription_id, timestamps_to_return=2, items_to_create=items
                )
            ).results
            assert not any(result.status_code for result in results)
        if is_begun:
            self.start()

    def start(self) -> None:
        """Send the initial Publish requests so that the server can deliver notifications."""
        for _ in range(3):
            self.publish()

    def publish(self, *acknowledged: structures.SubscriptionAcknowledgement) -> None:
        request = structures.PublishRequest(subscription_acknowledgements=list(acknowledged))
        self.socket.sendall(self.client.encode_request(request))

    def consume_notifications(self) -> None:
        """Count and acknowledge the notifications received so far, without blocking."""
        self.socket.setblocking(False)
        try:
            published = self.client.parse_publish_responses(self.socket.recv(1 << 22))
        except BlockingIOError:
            published = []
        self.socket.settimeout(scaled_timeout(10))
        for subscription, sequence, count in published:
            self.count += count
            self.publish(
                structures.SubscriptionAcknowledgement(subscription_id=subscription, sequence_number=sequence)
            )


# Measuring


def measure(
    kind: str, points: int, *, clients: int = 1, is_encrypted: bool = False, window_s: float = 3.0
) -> Cost:
    """Measure the CPU time per notification for one server."""
    with tempfile.TemporaryDirectory() as folder, running(kind, points, folder) as (process, port):
        idle_s = cpu_while(process, window_s, [])
        certificate = None
        if is_encrypted:
            (path,) = Path(folder).glob("pki/own/*.der")
            certificate = x509.load_der_x509_certificate(path.read_bytes())
            (Path(folder) / "pki/trusted/costs.der").write_bytes(der(ScriptedClient().certificate))
        names = [f"plant/t{n}" for n in range(points)]
        subscribers = [
            Subscriber(port, 1 if kind == "ours" else 2, names, certificate) for _ in range(clients)
        ]
        cpu_while(process, 0.5, subscribers)
        before = sum(subscriber.count for subscriber in subscribers)
        busy_s = cpu_while(process, window_s, subscribers)
        count = sum(subscriber.count for subscriber in subscribers) - before
        for subscriber in subscribers:
            subscriber.close()
    return Cost(count, (busy_s - idle_s) / count * 1e6)


@contextmanager
def running(kind: str, points: int, folder: str) -> Iterator[tuple[subprocess.Popen[str], int]]:
    command = [sys.executable, "-m", "tests.drivers.opcua.costs", kind, str(points), folder]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
        try:
            assert process.stdout is not None
            yield process, int(process.stdout.readline())
        finally:
            process.kill()


def cpu_while(process: subprocess.Popen[str], window_s: float, subscribers: list[Subscriber]) -> float:
    """Return the CPU seconds that the process uses in `window_s` seconds of wall time."""
    before_s, until_s = cpu_s(process.pid), time.monotonic() + window_s
    while time.monotonic() < until_s:
        for subscriber in subscribers:
            subscriber.consume_notifications()
        time.sleep(0.01)
    return cpu_s(process.pid) - before_s


def cpu_s(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / TICKS_PER_S


def main() -> None:
    if len(sys.argv) > 1:
        kind, points, folder = sys.argv[1:]
        if kind == "ours":
            asyncio.run(serve_ours(int(points), Path(folder)))
        asyncio.run(serve_asyncua(int(points), is_idle=kind == "asyncua-idle"))
        return
    for kind, points, clients, is_encrypted in (
        ("asyncua", 500, 1, False),
        ("ours", 500, 1, False),
        ("ours", 1000, 10, False),
        ("ours", 10_000, 1, False),
        ("ours", 10_000, 1, True),
    ):
        cost = measure(kind, points, clients=clients, is_encrypted=is_encrypted)
        security = "encrypted" if is_encrypted else "policy None"
        sys.stdout.write(
            f"{kind}, {points} items every 100 ms, {clients} clients, {security}: "
            f"{cost.us:.2f} us for each of {cost.notifications} notifications\n"
        )


if __name__ == "__main__":
    main()
