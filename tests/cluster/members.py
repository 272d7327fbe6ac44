"""A cluster of real gateways on loopback with mutual TLS, which tests can start, kill, freeze and query."""

from __future__ import annotations

import re
import signal
import ssl
import time
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.aio.clock import SystemClock
from gateway.aio.tls import TlsFiles
from gateway.cluster.api import PATH
from gateway.cluster.client import ClusterClient
from gateway.cluster.embedded.initialise import initialise_member
from gateway.cluster.incoming import client_name_of, contexts, member_dns_name
from gateway.cluster.peers import MemberAddress
from gateway.core.errors import GatewayError
from gateway.features.demo.ports import free_port
from gateway.terminal.control_client import call
from tests.kit.simulate.simulator import gateway as say
from tests.support.certificates import Authority
from tests.support.timeouts import Deadline, scaled_timeout
from tests.system.process import Gateway
from tests.system.waiting import LOOPBACK, until

NAME: Final = "plant"
# The `election` of a test that needs its leader to stay. A stalled disk would otherwise depose it.
STABLE_ELECTION: Final = "10s"


class Members:
    """The gateways of a cluster. `start_all` starts them all, and `stop` kills them all."""

    def __init__(
        self,
        folder: Path,
        count: int = 3,
        *,
        hosts: Mapping[int, str] | None = None,
        ways: Callable[[int, int], MemberAddress | None] = lambda _from, _to: None,
        before: Callable[[int], tuple[str, ...]] = lambda _number: (),
        site: Mapping[str, Any] | Callable[[int], Mapping[str, Any]] | None = None,
        **section: Any,
    ) -> None:
        """Write the configurations of `count` members.

        `hosts` gives the host that each listens on. `ways(a, b)` returns the address at which a reaches b, if
        not directly. `before(number)` returns a prefix for a member's command. `site` holds other
        configuration sections, for all members or per member.
        """
        folder.mkdir(parents=True, exist_ok=True)
        self.folder: Final = folder
        self.authority: Final = Authority(folder, "ca")
        self.numbers: Final = tuple(range(1, count + 1))
        self.addresses: Final = {
            number: MemberAddress((hosts or {}).get(number, LOOPBACK), free_port()) for number in self.numbers
        }
        self.gateways: Final[dict[int, Gateway]] = {}
        self.before = before
        self._ways: Final = ways
        self._section: Final = section
        self._site: Final = site if callable(site) else lambda _: site or {}
        for number in self.numbers:
            self.add(number)
        self.client_files: Final = self._files("client", client_name_of(NAME))
        self._tls: ssl.SSLContext | None = None

    def _files(self, name: str, dns: str) -> TlsFiles:
        cert, key = self.authority.issue(name, dns=dns)
        return TlsFiles(ca=self.authority.file, cert=cert, key_file=key)

    def add(self, number: int) -> Gateway:
        """Create a member's gateway and write its certificates and configuration."""
        self.addresses.setdefault(number, MemberAddress(LOOPBACK, free_port()))
        gateway = self.gateways[number] = Gateway(self.folder / f"gw{number}")
        for name, path in (("ca.pem", self.authority.file), *self._issue(number)):
            target = gateway.config_dir / name
            target.write_bytes(path.read_bytes())
            target.chmod(0o600)
        self.configure(number)
        return gateway

    def _issue(self, number: int) -> tuple[tuple[str, Path], ...]:
        cert, key = self.authority.issue(f"gw{number}", dns=member_dns_name(NAME, number))
        return ("own.pem", cert), ("own.key", key)

    def configure(self, number: int, **section: Any) -> None:
        """Write a member's gateway.yaml, listing all current members."""
        own_address = self.addresses[number]
        members = {other: self._ways(number, other) or address for other, address in self.addresses.items()}
        self.gateways[number].configure({
            "version": 1,
            "gateway": {"name": f"gw{number}", "site": NAME},
            "http": {"listen": "127.0.0.1:0"},
            **self._site(number),
            "cluster": {
                "name": NAME, "member": number, "listen": f"{own_address.host}:{own_address.port}",
                "ca": "ca.pem", "cert": "own.pem", "key_file": "own.key",
                **self._section, **section,
            },
        })  # fmt: skip
        path = self.gateways[number].config_dir / "gateway.yaml"
        addresses = ", ".join(
            f'{other}: "{address.host}:{address.port}"' for other, address in members.items()
        )
        text = path.read_text().replace('"name": "plant"', f'"members": {{{addresses}}}, "name": "plant"')
        path.write_text(text)  # JSON keys are strings, but those of `members` must be numbers

    def cluster(self, number: int, *arguments: str) -> str:
        """Run `gateway cluster …` against a member and return its output.

        Reads and writes are retried, because a member rejects them just after starting and during an
        election.
        """
        limit = Deadline(10)
        while True:
            done = say("cluster", *arguments, "--state", str(self.gateways[number].state))
            if (
                arguments[0] not in {"put", "get"}
                or "there is no leader" not in done.stderr
                or limit.has_expired()
            ):
                return done.stdout + done.stderr
            time.sleep(0.1)

    def start_all(self, init: Callable[..., str] | None = None) -> None:
        """Initialise and start all members.

        Only the first is initialised by the command; a direct call is faster.

        If given, `init` runs `gateway cluster ARGUMENTS` for the first member instead of this version's
        command.
        """
        first, *others = self.numbers
        output = (init or partial(self.cluster, first))("init", str(self.gateways[first].config_dir))
        # `init` may run an older release
        assert "is initialised" in output or "begins with" in output, output
        for number in others:
            gateway = self.gateways[number]
            output = initialise_member(gateway.config_dir, gateway.state, is_joining=False)
            assert "is initialised" in output, output
        for number in self.numbers:
            self.launch(number)
        for number in self.numbers:
            self.gateways[number].await_log("gateway runs")
        self.leader()

    def make_leader(self, number: int) -> None:
        """Make a member the leader.

        Retry if another one wins an election first, as can happen on a busy machine.
        """
        while (leader := self.leader()) != number:
            self.cluster(leader, "transfer", str(number))

    def remove(self, number: int) -> None:
        """Run `gateway cluster remove` on the current leader."""
        # A slow move of objects prints its progress between these lines.
        accepted = re.compile(rf"in progress.*\nStop member {number} once", re.DOTALL)
        until(lambda: accepted.search(self.cluster(self.leader(), "remove", str(number))), "the removal")

    def launch(self, number: int) -> None:
        """Start a member without waiting for it."""
        self.gateways[number].launch(*self.before(number))

    def leader(self, *, within_s: float = 30.0) -> int:
        """Wait for a leader that both a majority and the leader itself report.

        Others may still name a dead one.
        """

        def find_leader() -> int | None:
            reported = {number: self.view(number).get("leader") for number in self.gateways}
            leaders = [leader for leader in reported.values() if leader]
            majority = [
                candidate for candidate in leaders if 2 * leaders.count(candidate) > len(self.numbers)
            ]
            return next((candidate for candidate in majority if reported.get(candidate) == candidate), None)

        return until(find_leader, "a leader that a majority follows", within_s=within_s) or 0

    def await_agreement(self) -> None:
        """Wait until every running member names the leader. Until then, one may reject a request."""

        def is_agreed() -> bool:
            leader = self.leader()
            running = [n for n, each in self.gateways.items() if each.process and each.process.poll() is None]
            return all(self.view(number).get("leader") == leader for number in running)

        until(is_agreed, "every running member follows the leader")

    def view(self, number: int) -> dict[str, Any]:
        """Return a member's `/v1/cluster`, or an empty dict if it does not respond."""
        gateway = self.gateways[number]
        if gateway.process is None or gateway.process.poll() is not None:
            return {}
        try:  # uses the control socket, which works in any network namespace
            view: dict[str, Any] = msgspec.json.decode(call("GET", PATH, gateway.state, {}))
        except GatewayError:
            return {}
        return view

    def hold(self, number: int) -> None:
        """Freeze a member with SIGSTOP."""
        self.gateways[number].running.send_signal(signal.SIGSTOP)

    def release(self, number: int) -> None:
        """Resume a member with SIGCONT."""
        self.gateways[number].running.send_signal(signal.SIGCONT)

    def tls(self) -> ssl.SSLContext:
        """Return the TLS context that all clients share."""
        self._tls = self._tls or contexts(self.client_files)[0]
        return self._tls

    def client(self, *numbers: int, **options: Any) -> ClusterClient:
        """Return a client for the given members, or for all."""
        addresses = {number: self.addresses[number] for number in numbers or self.numbers}
        options.setdefault("patience_s", scaled_timeout(30))
        return ClusterClient(NAME, addresses, clock=SystemClock(), tls=self.tls(), **options)

    def stop(self) -> None:
        """Kill all members."""
        for gateway in self.gateways.values():
            gateway.kill()


def role(members: Members, at: int, number: int) -> str | None:
    """Return the role of member `number` as member `at` sees it."""
    views = members.view(at).get("members", [])
    return next((str(view["role"]) for view in views if view["number"] == number), None)
