"""Runs one connection test. As a child process, it reads an `Order` and writes a `Reply`."""

from __future__ import annotations

import asyncio
import logging
import os
import sys
import traceback
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.clock import SystemClock
from gateway.aio.host.loop import loop_factory
from gateway.aio.tasks.blocking_call import BlockingCall
from gateway.aio.transport.error_text import explain
from gateway.api.connections.entries import find_connection
from gateway.api.connections.live import can_share_login, live_holder, report_live
from gateway.api.connections.proposal import proposed_site
from gateway.api.connections.result import Order, Reply, summarise
from gateway.api.connections.secret_guard import retype_message, secret_texts, withheld_secrets
from gateway.config.habits import unusual_settings
from gateway.config.load import ConfigErrors
from gateway.config.site import Site
from gateway.core.contracts.connection_test import Connection, ConnectionTest, Step, Steps
from gateway.core.errors import GatewayError, RemoteProtocolError

# Limit (Console): Devices that the connection test of a link tries.
# Beyond: The others are reported as not tested. Each can be tested by itself.
DEVICES_MAX: Final = 8
_DETAIL_CHARACTERS_MAX: Final = 600
_HIDDEN_CHARACTERS_MIN: Final = 8  # hiding a shorter secret would garble ordinary words, and so reveal it
_NICE: Final = 5


class _Run:
    """One test of one connection."""

    def __init__(self, order: Order, site: Site, connection: Connection) -> None:
        self._order: Final = order
        self._site: Final = site
        self._omitted: Final = len(connection.devices) - DEVICES_MAX
        self._connection: Final = msgspec.structs.replace(
            connection, devices=connection.devices[:DEVICES_MAX]
        )
        self._steps: Final = Steps()
        self._is_live = self._can_share_login = False
        self._withheld: tuple[str, ...] = ()

    async def reply(self) -> Reply:
        """Run the test until its deadline, and return the result."""
        steps, crash, deadline = self._steps, "", asyncio.timeout(self._order.deadline_s)
        try:
            async with deadline:
                await self._run()
        except TimeoutError:
            limit = f"the test did not end within {self._order.deadline_s:g} s"
            steps.failed(f"timeout: {limit if deadline.expired() else 'no response'}")
        except RemoteProtocolError:  # its text may quote the peer
            steps.failed("the peer's response violates the protocol: is another service using this port?")
        except (GatewayError, OSError) as error:
            steps.failed(explain(error))
        except Exception as error:  # noqa: BLE001 - a plug-in's bug is reported, and logged by the gateway
            steps.failed(f"the test failed with an unexpected {type(error).__name__}: see the gateway's log")
            crash = "".join(traceback.format_tb(error.__traceback__)) + type(error).__name__
        if steps.current:
            steps.skipped("the plug-in's test reported no result")
        if self._omitted > 0:
            steps.begin("Other devices")
            steps.skipped(f"the link has {self._omitted} more: test each by itself")
        secrets = [
            text for text in secret_texts(self._connection.model) if len(text) >= _HIDDEN_CHARACTERS_MIN
        ]
        result = msgspec.structs.replace(
            summarise([_clean(step, secrets) for step in self._with_unusual_settings(steps.results)]),
            live=self._is_live,
            can_share_login=self._can_share_login,
            retype=self._withheld,
            can_send=self._connection.tester.can_send,
        )
        return Reply(result=result, crash=crash)

    def _with_unusual_settings(self, steps: Sequence[Step]) -> Iterator[Step]:
        """Yield the steps. That of a device that failed also names the device's unusual settings."""
        devices = {f"Device {device.name}": device for device in self._connection.devices}
        for step in steps:
            device = devices.get(step.name) if step.ok is False and not self._is_live else None
            clause = "" if device is None else unusual_settings(self._site, device)
            yield Step(step.name, step.ok, f"{step.detail}; {clause}") if clause else step

    async def _run(self) -> None:
        connection, proposal, steps = self._connection, self._order.proposal, self._steps
        tester = connection.tester
        steps.begin("Resolve host names")
        holder = await BlockingCall("lookup", lambda: live_holder(connection, self._site, proposal)).result()
        steps.begin("")
        if holder is not None:
            self._is_live = True
            lookup = BlockingCall("lookup", lambda: can_share_login(connection, self._site, proposal))
            self._can_share_login = await lookup.result()
            report_live(connection, self._site, holder, steps)
            return
        may_send = self._order.may_send and tester.can_send
        if tester.sends_secrets or may_send:
            self._withheld = withheld_secrets(connection, proposal)
        if self._withheld:
            steps.begin("Login")
            steps.skipped(retype_message(self._withheld))
            return
        await tester.run(
            ConnectionTest(
                name=connection.name,
                model=connection.model,
                devices=connection.devices,
                site=self._site,
                state=Path(proposal.state),
                clock=SystemClock(),
                steps=steps,
                may_send=may_send,
            )
        )


def _clean(step: Step, secrets: list[str]) -> Step:
    detail = step.detail
    for secret in secrets:
        detail = detail.replace(secret, "(hidden)")
    printable = "".join(character if character.isprintable() else " " for character in detail)
    return Step(step.name, step.ok, printable[:_DETAIL_CHARACTERS_MAX])


async def run_order(order: Order) -> Reply:
    """Load the proposed configuration, which blocks, and test the connection at the order's path."""
    try:
        with proposed_site(order.proposal) as site:
            for entry, reason in site.skipped.items():
                if entry == order.path:
                    return Reply(result=summarise([Step("Installation", False, reason)]))
            connection = find_connection(site, order.path)
            return Reply() if connection is None else await _Run(order, site, connection).reply()
    except ConfigErrors as error:
        return Reply(errors=error.errors)


def _main() -> None:
    os.nice(_NICE)
    logging.disable()  # libraries log what peers send
    output = os.fdopen(os.dup(sys.stdout.fileno()), "wb")
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())  # a plug-in may print
    order = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=Order)
    output.write(msgspec.msgpack.encode(loop_factory()().run_until_complete(run_order(order))))
    output.flush()
    os._exit(0)  # a thread may still wait for a dead peer


if __name__ == "__main__":
    _main()
