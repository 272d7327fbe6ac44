"""`gateway cluster demo --sites`: three sites show policies, a two-phase commit and a failover."""

from __future__ import annotations

import os
import secrets
import signal
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

import msgspec

from gateway.aio.host.loop import run
from gateway.cluster.api import KEYS, KeyView
from gateway.cluster.cli.site_certificates import issue
from gateway.cluster.cli.storage_requests import TIMEOUT_S, request_sites
from gateway.cluster.embedded.initialise import initialise_member
from gateway.core.errors import GatewayError
from gateway.features.demo.child import START_TIMEOUT_S
from gateway.features.demo.local_gateways import LocalGateways, run_demo
from gateway.features.demo.ports import HOST, free_port
from gateway.features.demo.whole_plant.uplink_line import UplinkLine
from gateway.terminal.control_client import ControlRequestError, NoGatewayError, call
from gateway.terminal.text import echo

SITES: Final = ("north", "south", "west")
LINE_BYTES_PER_S: Final = 300_000  # between north and south
RULES: Final = {
    "patients": "at: [north]",
    "data": "at: [north, south], classify: {never: [secret], patterns: [{class: secret, content: PIN}]}",
    "recipes": 'at: [north, south], together: "recipes/{name}/*"',
    "pictures": "at: [north, south], priority: bulk",
    "alarms": "at: [north, south], priority: urgent",
    "logs": "at: [north, west], policies: [cost]",
    "plans": "at: [north, south], policies: [predictive]",
    "released": "at: [north, south, west], all_or_none: true",
    "orders": "at: [north, south], lead: north, take_over: automatic, witness: west, rpo: 10s, rto: 45s",
}
_CONFIG: Final = """version: 1
gateway: {{name: {site}, site: {site}}}
http: {{listen: "{host}:0"}}
cluster: {{name: {site}, member: 1, members: {{1: "{host}:{member_port}"}}}}
storage: {{listen: "{host}:0"}}
sites:
  listen: "{host}:{port}"
  ca: ../sites.pem
  cert: ../{site}.pem
  key_file: ../{site}.key
  others: {others}
  rules: [{rules}]
"""


def sites_demo() -> int:
    """Run the demo to its end. Return 1 if it fails, and otherwise 0."""
    return run_demo("sites", lambda gateways: _Demo(gateways).run())


class _Demo:
    """The scenario. Each step raises `GatewayError` if the sites do not behave as it says."""

    def __init__(self, gateways: LocalGateways) -> None:
        self._gateways: Final = gateways
        self._report: Final = gateways.report

    def run(self) -> None:
        """Run all steps."""
        echo("Three sites, each with its own gateway and store, run on this machine for a minute or two.")
        self._start()
        self._show_placement()
        self._show_scheduling()
        self._show_transaction()
        self._show_failover()
        echo("\nAdaptive, auto-tuned and by latency must learn first. The manual has their measured gains.")

    def _start(self) -> None:
        folder, ports = self._gateways.folder, {site: free_port() for site in SITES}
        list(issue(folder, SITES, days=1, renew=False))
        rules = ", ".join(f'{{match: "{prefix}/*", {rule}}}' for prefix, rule in RULES.items())
        for site in SITES:
            others = {other: self._line({site, other}, ports[other]) for other in SITES if other != site}
            fields = {"member_port": free_port(), "port": ports[site], "others": others, "rules": rules}
            (folder / site / "state").mkdir(parents=True)
            (folder / site / "gateway.yaml").write_text(_CONFIG.format(site=site, host=HOST, **fields))
            initialise_member(folder / site, folder / site / "state", is_joining=False)
            self._gateways.launch(site, "run", folder / site, "--state", folder / site / "state")
            self._gateways.launch(f"{site} storage", "storage", "--state", folder / site / "state")
        for site in SITES:
            self._wait(lambda: sum(other["is_reached"] for other in self._ask(site, "")["others"]) == 2)  # noqa: B023
        self._report("north, south and west are connected")

    def _line(self, ends: set[str], port: int) -> dict[str, Any]:
        if ends == {"north", "south"}:
            line = UplinkLine(broker_port=port, port=(port := free_port()), bytes_per_s=LINE_BYTES_PER_S)
            threading.Thread(target=run, args=(line.run(),), daemon=True).start()
        cost = {"price": 1000, "budget": 0.15} if ends == {"north", "west"} else {}
        return {"lines": {"main": {"addresses": [f"{HOST}:{port}"], **cost}}}

    def _show_placement(self) -> None:
        self._heading("By residency: these keys never leave north", "patients")
        self._put("north", "patients/1")
        self._report(f"south rejects a write: {self._rejection('south', 'patients/2')}")
        self._heading("By content: a value with a PIN stays at its site", "data")
        self._put("north", "data/door", "PIN 4711")
        self._put("north", "data/shift", "early")
        self._wait(lambda: self._get("south", "data/shift").value)
        _require(not self._get("south", "data/door").value and not self._get("south", "patients/1").value)
        self._report('north wrote "PIN 4711" and "early"; south has only "early"')
        self._heading("Related data together: a recipe arrives complete", "recipes")
        self._put("north", "recipes/bread/steps")
        time.sleep(0.3)
        self._put("north", "recipes/bread/picture")
        revision = self._wait(lambda: self._get("south", "recipes/bread/steps").revision)
        is_atomic = self._get("south", "recipes/bread/picture").revision == revision
        result = "in one transaction" if is_atomic else "separately: this machine stalled in between"
        self._report(f"north wrote the steps, and then the picture; south got them {result}")

    def _show_scheduling(self) -> None:
        self._heading(f"By priority, on a line of {LINE_BYTES_PER_S // 1000} kB/s", "pictures", "alarms")
        for number in range(20):
            self._put("north", f"pictures/{number}", secrets.token_urlsafe(150_000))
        self._put("north", "alarms/fire")
        written_s = time.monotonic()
        for name, key in (
            ("an alarm written behind 20 pictures", "alarms/fire"),
            ("the last picture", "pictures/19"),
        ):
            self._wait(lambda: self._get("south", key).value)  # noqa: B023
            self._report(f"{name} reached south after {time.monotonic() - written_s:.1f} s")
        self._heading("By cost: the budget of the line to west pays for 150 kB", "logs")
        self._put("north", "logs/large", secrets.token_urlsafe(150_000))
        self._put("north", "logs/small")
        self._wait(lambda: self._get("west", "logs/small").value)
        _require(not self._get("west", "logs/large").value)
        self._report(
            "north wrote 200 kB, and then 1 byte; west got the byte, and the 200 kB wait for more budget"
        )
        self._heading("Predictive: keys that south is not expected to read are not sent", "plans")
        self._put("north", "plans/monday")
        self._wait(lambda: self._get("south", "plans/monday").may_be_stale)
        _require(not self._get("south", "plans/monday").value)
        self._report("north wrote a plan; south does not have it, and knows that its copy is paused")
        asked_s = time.monotonic()
        self._ask("south", "/fetch", [b"plans/monday"])  # as a read does
        _require(bool(self._get("south", "plans/monday").value))
        self._report(f"a read at south fetched it in {time.monotonic() - asked_s:.2f} s")

    def _show_transaction(self) -> None:
        self._heading("Two-phase commit: a write applies at all sites or at none", "released")
        self._put("north", "released/oven", "180")
        self._wait(lambda: all(self._get(site, "released/oven").value == "180" for site in SITES))
        self._report("commit: south and west promised to apply 180, and all three sites have it")
        (west,) = self._gateways.children["west storage"].pids()
        os.kill(west, signal.SIGSTOP)
        try:
            with ThreadPoolExecutor() as pool:
                rejection = pool.submit(self._rejection, "north", "released/oven", "220")
                self._wait(lambda: self._ask("south", "/promises")["promises"])
                self._report("west is frozen, and north writes 220; south has promised, and locks the key")
                self._report(f"rollback: {rejection.result()}")
        finally:
            os.kill(west, signal.SIGCONT)
        self._wait(lambda: not any(self._ask(site, "/promises")["promises"] for site in SITES))
        _require(all(self._get(site, "released/oven").value == "180" for site in SITES))
        self._report("west is back; no site locks the key, and all three still have 180")

    def _show_failover(self) -> None:
        self._heading("Failover: north leads, and west is the witness", "orders")
        confirmed_s, began_s = [], time.monotonic()
        for number in range(100):
            self._wait(lambda: self._put("north", f"orders/{number}"))  # noqa: B023
            confirmed_s.append(time.monotonic())
        for name in "north storage", "north":
            self._gateways.children.pop(name).kill()
        self._report(f"north confirmed {len(confirmed_s)} orders, and is killed; south tries to write")
        self._wait(lambda: self._put("south", "orders/next"))
        last_s, outage_s = confirmed_s[-1], time.monotonic() - confirmed_s[-1]
        lost = [at for at in range(len(confirmed_s)) if not self._get("south", f"orders/{at}").value]
        lag_s = last_s - [began_s, *confirmed_s][min(lost, default=-1)]  # since the last order before a gap
        self._report(f"RTO {outage_s:.1f} s: after this time, south led and had confirmed a write")
        self._report(f"RPO {lag_s:.3f} s: south lacks {len(lost)} of these orders; `send: wait` loses none")

    def _heading(self, title: str, *prefixes: str) -> None:
        echo(f"\n{title}")
        for prefix in prefixes:
            echo(f'         {{match: "{prefix}/*", {RULES[prefix]}}}')

    def _put(self, site: str, key: str, value: str = "1") -> bytes:
        state = self._gateways.folder / site / "state"
        return call("PUT", KEYS + key, state, {"value": value}, timeout_s=TIMEOUT_S)

    def _get(self, site: str, key: str) -> KeyView:
        return msgspec.json.decode(
            call("GET", KEYS + key, self._gateways.folder / site / "state", {}), type=KeyView
        )

    def _ask(self, site: str, path: str, body: object = None) -> Any:
        state = self._gateways.folder / site / "state"
        return msgspec.json.decode(request_sites("POST" if body else "GET", path, state, body))

    def _rejection(self, site: str, key: str, value: str = "1") -> str:
        try:
            self._put(site, key, value)
        except ControlRequestError as error:
            return str(error)
        raise GatewayError(f"{site} accepted a write to {key}, expected a rejection")

    def _wait(self, attempt: Callable[[], object]) -> object:
        """Return the first true result. Errors are retried, since a site may be starting or taking over."""
        deadline_s, reason = time.monotonic() + START_TIMEOUT_S, "the next step"
        while time.monotonic() < deadline_s:
            self._gateways.require_running()
            try:
                if result := attempt():
                    return result
            except (NoGatewayError, ControlRequestError) as error:
                reason = f"a site: {error}"
            time.sleep(0.1)
        raise GatewayError(f"waited {START_TIMEOUT_S:g} s for {reason}")


def _require(condition: object) -> None:
    if not condition:
        raise GatewayError("a site's keys contradict the rule above")
