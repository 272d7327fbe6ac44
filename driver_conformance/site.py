"""A test gateway that reads an adapter's device, and access to the outputs where users see its values."""

from __future__ import annotations

import asyncio
import json
import signal
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any, Final, NamedTuple

from driver_conformance.adapter import Adapter
from driver_conformance.broker import RecordingBroker
from driver_conformance.cable import HOST, listen
from drivers.opcua import structures
from drivers.opcua.client_channel import Security
from drivers.opcua.one_shot_client import Login, connect, open_session
from drivers.opcua.wire.values import NodeId
from gateway.config.load import load
from gateway.core.command import Assignment, CommandResult, Outcome
from gateway.core.driver import CompiledLink, LinkDriver
from gateway.core.formatting import rfc3339
from gateway.core.pair.duty import Duty, OutputGate
from gateway.core.point import Value
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.views.interventions import OverrideAction, OverrideRequest
from gateway.runtime.runtime import Gateway

LINK: Final = "link"
DEVICE: Final = "device"
POLL_S: Final = 0.25
REQUEST_TIMEOUT_S: Final = 60.0
HEARTBEAT_S: Final = 2
_VALUE_ATTRIBUTE: Final = 13  # OPC UA Part 6, A.1


class Observation(NamedTuple):
    """A tag's quality and value at one output: broker, server, history or console."""

    is_good: bool
    value: Any


class Site:
    """A running gateway. Create it with `running_site`."""

    def __init__(self, adapter: Adapter, broker: RecordingBroker, gateway: Gateway) -> None:
        self.adapter: Final = adapter
        self._broker: Final = broker
        self._gateway: Final = gateway
        self._command_count = 0

    @property
    def gate(self) -> OutputGate:
        """The gateway's output gate, which a law changes instead of a pair's service."""
        return self._gateway._core.gate  # noqa: SLF001 - the gateway exposes it only to its services

    @property
    def is_link_shared(self) -> bool:
        """Whether both gateways of a pair would read the link."""
        return self._gateway.links.running[LINK].spec.model.needed_output() is None

    @property
    def compiled_link(self) -> CompiledLink:
        """The result of the driver's `compile_link`."""
        return self._gateway.links.running[LINK].parts

    @property
    def driver(self) -> LinkDriver:
        """The running driver."""
        return self._gateway.links.running[LINK].driver

    def now_ms(self) -> int:
        """Return the wall clock in the unit of a message's `t`."""
        return self.adapter.clock.wall_ns() // 1_000_000

    def messages(self, tag: str, device: str = DEVICE) -> list[dict[str, Any]]:
        """Return a tag's messages from the publish rule with default settings."""
        return self._broker.messages[f"changes/{device}/{tag}"]

    def heartbeats(self, tag: str) -> list[dict[str, Any]]:
        """Return a tag's messages from the publish rule that repeats unchanged values."""
        return self._broker.messages[f"heartbeats/{DEVICE}/{tag}"]

    def at_broker(self, tag: str) -> Observation:
        """Return the quality and value of the tag's last message at the broker."""
        messages = self.messages(tag) or [{"q": "none", "v": None}]
        return Observation(messages[-1]["q"] == "good", messages[-1]["v"])

    async def at_console(self, tag: str) -> Observation:
        """Return the tag's current quality and value."""
        (point,) = [p for p in (await self.get("/v1/points"))["points"] if p["name"] == f"{DEVICE}/{tag}"]
        return Observation(point["quality"] == "good", point.get("value"))

    async def observe(self, tag: str) -> dict[str, Observation]:
        """Return the tag's quality and value at each output. The history is read for the next half second."""
        start_ns = self.adapter.clock.wall_ns()
        await asyncio.sleep(0.6)
        spans = await self._history(tag, start_ns, start_ns + 500_000_000, "span", "&every=1s")
        (span,) = spans or [{"good": 0}]  # a tag without any record has no span
        console = await self.at_console(tag)
        return {
            "broker": self.at_broker(tag),
            "server": await self.read_node(NodeId(1, f"{DEVICE}/{tag}")),
            "history": Observation(span["good"] > 0, span.get("max")),
            "console": console,
        }

    async def stored_values(self, tag: str, *, last_s: int) -> list[dict[str, Any]]:
        """Return the tag's history rows for the last `last_s` seconds."""
        now_ns = self.adapter.clock.wall_ns()
        return await self._history(tag, now_ns - last_s * 10**9, now_ns + 10**9, "value", "")

    async def link_status(self) -> dict[str, Any]:
        """Return the state of the link and its device from `/v1/status`, without counters."""
        (link,) = (await self.get("/v1/status"))["links"]
        device, *_ = link["devices"] or [{"state": "not reported", "reason": ""}]
        return {
            "state": link["state"],
            "reason": link["reason"],
            "warning": link.get("warning", ""),
            "device": device["state"],
            "device_reason": device["reason"],
        }

    async def write(
        self, tag: str, value: int, *, interim: tuple[str, ...] = ("accepted",)
    ) -> tuple[Outcome, str]:
        """Send a command over MQTT, and return its outcome and reason, skipping `interim` outcomes."""
        await self.wait_until(lambda: self._broker.has_subscriber, REQUEST_TIMEOUT_S, "no subscription")
        self._command_count += 1
        command_id = str(self._command_count)
        replies = self._broker.messages[f"replies/{DEVICE}/{tag}"]

        def final_replies() -> list[dict[str, Any]]:
            return [
                reply for reply in replies if reply["id"] == command_id and reply["outcome"] not in interim
            ]

        self._broker.publish(f"commands/{DEVICE}/{tag}", {"id": command_id, "v": value})
        await self.wait_until(final_replies, REQUEST_TIMEOUT_S, f"the command for {tag} has no outcome")
        reply = final_replies()[-1]
        return Outcome(reply["outcome"]), reply.get("reason", "")

    async def command(self, tag: str, value: int) -> tuple[Outcome, str]:
        """Execute a command as a server's client does, and return its outcome and reason."""
        result = await self.command_values([(tag, value)])
        return result.outcome, result.reason

    async def command_values(self, values: Sequence[tuple[str, Value]]) -> CommandResult:
        """Execute one command with one or several pairs of tag and value, and return its result."""
        commands = self._gateway._core.commands  # noqa: SLF001 - the gateway exposes them only to its services
        if len(values) == 1:
            return await commands.command(DEVICE, *values[0], issuer="conformance")
        assignments = [Assignment(device=DEVICE, tag=tag, value=value) for tag, value in values]
        return await commands.command_all(assignments, issuer="conformance")

    async def override(self, action: OverrideAction, tag: str, *, value: str | None = None) -> None:
        """Inhibit, substitute or release a tag as an operator, and return once that is in effect."""
        done: asyncio.Future[object] = asyncio.get_running_loop().create_future()
        overrides = self._gateway._core.overrides  # noqa: SLF001 - the gateway exposes them only to its services
        overrides.execute(
            OverrideRequest(action=action, tag=f"{DEVICE}/{tag}", by="operator", value=value),
            done=done.set_result,
            refused=lambda _status, reason: done.set_exception(AssertionError(reason)),
        )
        await done

    async def reload(self, tags: Mapping[str, Any]) -> None:
        """Give the device these tags, and return once the gateway has applied that."""
        file = self.adapter.folder / "gateway.yaml"
        configuration = json.loads(file.read_text())
        configuration["devices"][DEVICE]["tags"] = tags
        file.write_text(json.dumps(configuration, indent=1))
        if errors := await self._gateway._reloader.reload():  # noqa: SLF001 - signals belong to the test runner
            raise AssertionError(f"the reload was rejected: {errors}")

    async def wait_until(self, condition: Callable[[], object], timeout_s: float, failure: str) -> None:
        """Wait until `condition()` is true. Raises `AssertionError` with `failure` after the timeout."""
        deadline_ns = self.adapter.clock.monotonic_ns() + round(timeout_s * 1e9)
        while not condition():
            if self.adapter.clock.monotonic_ns() > deadline_ns:
                raise AssertionError(f"{failure} after {timeout_s:g} s; link: {await self.link_status()}")
            await asyncio.sleep(POLL_S)

    async def get(self, path: str) -> Any:
        """Return the JSON response of the gateway's HTTP service."""
        port = int(self._gateway.services.url().rpartition(":")[2])
        async with asyncio.timeout(REQUEST_TIMEOUT_S):
            reader, writer = await asyncio.open_connection(HOST, port)
            try:
                writer.write(f"GET {path} HTTP/1.0\r\nHost: {HOST}\r\n\r\n".encode())
                head, _, body = (await reader.read()).partition(b"\r\n\r\n")
            finally:
                writer.close()
        if head.split()[1] != b"200":
            raise AssertionError(f"GET {path}: {head.splitlines()[0].decode()}: {body.decode()}")
        return json.loads(body)

    async def _history(
        self, tag: str, from_ns: int, to_ns: int, kind: str, extra: str
    ) -> list[dict[str, Any]]:
        query = f"tag={DEVICE}/{tag}&from={rfc3339(from_ns)}&to={rfc3339(to_ns)}{extra}"
        return [row for row in (await self.get(f"/v1/history?{query}"))["rows"] if row["kind"] == kind]

    async def server_port(self, link: str = "server") -> int:
        """Wait until a server listens, which can be later than the first values."""
        async with asyncio.timeout(REQUEST_TIMEOUT_S):
            while True:
                (server,) = (
                    each for each in (await self.get("/v1/status"))["servers"] if each["name"] == link
                )
                if port := int(server["address"].rpartition(":")[2]):
                    return port
                await asyncio.sleep(POLL_S)

    async def read_node(self, node_id: NodeId) -> Observation:
        """Read a variable of the gateway's OPC UA server."""
        url = f"opc.tcp://{HOST}:{await self.server_port()}"
        node = structures.ReadValueId(node_id=node_id, attribute_id=_VALUE_ATTRIBUTE)
        async with (
            connect(url, Security(), clock=self.adapter.clock, within_s=REQUEST_TIMEOUT_S) as client,
            open_session(client, url, "urn:conformance", Login()),
        ):
            (result,) = (await client.request(structures.ReadRequest(nodes_to_read=[node]))).results
        return Observation(not result.status >> 30, None if result.value is None else result.value.value)


def _configuration(adapter: Adapter, broker_port: int, link_keys: Mapping[str, Any]) -> dict[str, Any]:
    device = adapter.device()
    server = {"driver": "opcua", "role": "server", "listen": f"{HOST}:0", "security": ["none"]}
    configuration = {
        "version": 1,
        "gateway": {"name": "conformance"},
        "http": {"listen": f"{HOST}:0"},
        "journal": {"history": {"keep": "1d"}, "unsynchronised": "trust"},
        "scan": {"slow": "2s"},
        "links": {LINK: {**adapter.link(), **link_keys}, "server": {**server, "anonymous": "viewer"}},
        "devices": {DEVICE: {"link": LINK, **device}},
        "expose": [{"link": "server", "points": {"*/*": {}}}],
        "uplinks": {"broker": {"kind": "mqtt", "url": f"mqtt://{HOST}:{broker_port}", "version": "3.1.1"}},
        "publish": [
            {"uplink": "broker", "topic": "changes/{device}/{tag}"},
            {
                "uplink": "broker",
                "topic": "heartbeats/{device}/{tag}",
                "report": {"heartbeat": f"{HEARTBEAT_S}s"},
            },
        ],
    }
    if any("write" in keys for keys in device["tags"].values()):
        rule = {"uplink": "broker", "topic": "commands/{device}/{tag}", "reply": "replies/{device}/{tag}"}
        configuration["commands"] = [rule]
    return configuration


@asynccontextmanager
async def running_site(
    adapter: Adapter,
    edit: Callable[[dict[str, Any]], None] | None = None,
    *,
    duty: Duty = Duty.SINGLE,
    **link_keys: Any,
) -> AsyncIterator[Site]:
    """Run a gateway and a broker in this event loop.

    `link_keys` are added to the adapter's link, and `edit` may change the whole configuration. With a
    `duty`, the gateway starts like one of a pair, but without a cluster.
    """
    async with AsyncExitStack() as stack:
        broker = RecordingBroker()
        configuration = _configuration(adapter, await listen(stack, broker.handle), link_keys)
        if edit is not None:
            edit(configuration)
        (adapter.folder / "gateway.yaml").write_text(json.dumps(configuration, indent=1))
        started = asyncio.Event()
        state = adapter.folder / "state"
        gateway = Gateway(adapter.folder, state=state, clock=adapter.clock, loaded=started.set, duty=duty)
        running = asyncio.create_task(gateway.run(load(adapter.folder, kinds(state=state))))
        running.add_done_callback(lambda _task: started.set())
        try:
            await started.wait()
            if running.done():
                running.result()  # raises why it did not start
            # leave these signals to the test runner
            for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
                asyncio.get_running_loop().remove_signal_handler(number)
            yield Site(adapter, broker, gateway)
        finally:
            gateway.stop()
            await running
