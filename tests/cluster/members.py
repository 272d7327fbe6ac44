"""A cluster of real gateways on loopback, with mutual TLS: started, killed, held, asked."""

from __future__ import annotations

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
from gateway.cluster.embedded.begin import begin
from gateway.cluster.incoming import client_name_of, contexts, name_of
from gateway.cluster.peers import MemberAddress
from gateway.core.errors import GatewayError
from gateway.features.demo.ports import free_port
from gateway.terminal.control_client import call
from tests.certificates import Authority
from tests.client.simulate.simulator import gateway as say
from tests.patience import Limit, patience
from tests.system.process import Gateway
from tests.system.waiting import LOOPBACK, until

NAME: Final = "plant"


class Members:
    """`start` them; `stop` ends them all."""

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
        """`hosts`: where each listens; `ways(a, b)`: where a reaches b, if not directly.

        `before(number)`: words in front of its command. `site`: other sections, of all or of each.
        """
        folder.mkdir(parents=True, exist_ok=True)
        self.folder: Final = folder
        self.authority: Final = Authority(folder, "ca")
        self.numbers: Final = tuple(range(1, count + 1))
        self.places: Final = {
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

    def _files(self, name: str, dns: str) -> TlsFiles:
        cert, key = self.authority.issue(name, dns=dns)
        return TlsFiles(ca=self.authority.file, cert=cert, key_file=key)

    def add(self, number: int) -> Gateway:
        """Write the configuration of one."""
        self.places.setdefault(number, MemberAddress(LOOPBACK, free_port()))
        gateway = self.gateways[number] = Gateway(self.folder / f"gw{number}")
        for name, path in (("ca.pem", self.authority.file), *self._issue(number)):
            target = gateway.config_dir / name
            target.write_bytes(path.read_bytes())
            target.chmod(0o600)
        self.configure(number)
        return gateway

    def _issue(self, number: int) -> tuple[tuple[str, Path], ...]:
        cert, key = self.authority.issue(f"gw{number}", dns=name_of(NAME, number))
        return ("own.pem", cert), ("own.key", key)

    def configure(self, number: int, **section: Any) -> None:
        """Write gateway.yaml of one, with all members there are now."""
        own = self.places[number]
        members = {other: self._ways(number, other) or place for other, place in self.places.items()}
        self.gateways[number].configure({
            "version": 1,
            "gateway": {"name": f"gw{number}", "site": NAME},
            "http": {"listen": "127.0.0.1:0"},
            **self._site(number),
            "cluster": {
                "name": NAME, "member": number, "listen": f"{own.host}:{own.port}",
                "ca": "ca.pem", "cert": "own.pem", "key_file": "own.key",
                **self._section, **section,
            },
        })  # fmt: skip
        path = self.gateways[number].config_dir / "gateway.yaml"
        places = ", ".join(f'{other}: "{place.host}:{place.port}"' for other, place in members.items())
        text = path.read_text().replace('"name": "plant"', f'"members": {{{places}}}, "name": "plant"')
        path.write_text(text)  # keys of JSON are text, those of `members` are numbers

    def cluster(self, number: int, *words: str) -> str:
        """`gateway cluster …` about one; what it said.

        One that has just started, or is in an election, refuses to read and write: it is asked again.
        """
        limit = Limit(10)
        while True:
            done = say("cluster", *words, "--state", str(self.gateways[number].state))
            if words[0] not in {"put", "get"} or "nobody leads now" not in done.stderr or limit.passed():
                return done.stdout + done.stderr
            time.sleep(0.1)

    def begin(self, init: Callable[..., str] | None = None) -> None:
        """`init`, and start all. The command begins one, what it calls the others: that is quicker.

        `init`: runs `gateway cluster WORDS` for the first member, instead of this version's command.
        """
        first, *others = self.numbers
        said = (init or partial(self.cluster, first))("init", str(self.gateways[first].config_dir))
        assert "begins with" in said, said
        for number in others:
            gateway = self.gateways[number]
            said = begin(gateway.config_dir, gateway.state, is_joining=False)
            assert "begins with" in said, said
        for number in self.numbers:
            self.launch(number)
        for number in self.numbers:
            self.gateways[number].await_log("gateway runs")
        self.leader()

    def lead(self, number: int) -> None:
        """Have this one lead. On a busy machine another one may win an election meanwhile: then ask again."""
        while (leader := self.leader()) != number:
            self.cluster(leader, "transfer", str(number))

    def remove(self, number: int) -> None:
        """`gateway cluster remove` at whoever leads when it is asked."""
        until(lambda: "under way" in self.cluster(self.leader(), "remove", str(number)), "the removal")

    def launch(self, number: int) -> None:
        """Start one and do not wait."""
        self.gateways[number].launch(*self.before(number))

    def leader(self, *, within_s: float = 30.0) -> int:
        """Who leads, as a majority says, and the leader itself: others may not know yet that it is gone."""

        def look() -> int | None:
            told = {number: self.view(number).get("leader") for number in self.gateways}
            known = [leader for leader in told.values() if leader]
            majority = [one for one in known if 2 * known.count(one) > len(self.numbers)]
            return next((one for one in majority if told.get(one) == one), None)

        return until(look, "a leader that a majority follows", within_s=within_s) or 0

    def view(self, number: int) -> dict[str, Any]:
        """`/v1/cluster` of one; empty where it does not answer."""
        gateway = self.gateways[number]
        if gateway.process is None or gateway.process.poll() is not None:
            return {}
        try:  # over the socket in its state: whatever network it is in
            found: dict[str, Any] = msgspec.json.decode(call("GET", PATH, gateway.state, {}))
        except GatewayError:
            return {}
        return found

    def hold(self, number: int) -> None:
        """SIGSTOP."""
        self.gateways[number].running.send_signal(signal.SIGSTOP)

    def release(self, number: int) -> None:
        """SIGCONT."""
        self.gateways[number].running.send_signal(signal.SIGCONT)

    def tls(self) -> ssl.SSLContext:
        """A client's."""
        return contexts(self.client_files)[0]

    def client(self, *numbers: int, **options: Any) -> ClusterClient:
        """Knows these members, or all."""
        places = {number: self.places[number] for number in numbers or self.numbers}
        options.setdefault("patience_s", patience(30))
        return ClusterClient(NAME, places, clock=SystemClock(), tls=self.tls(), **options)

    def stop(self) -> None:
        """Kill them all."""
        for gateway in self.gateways.values():
            gateway.kill()


def role(members: Members, at: int, number: int) -> str | None:
    """Of a member, as another one sees it."""
    known = members.view(at).get("members", [])
    return next((str(one["role"]) for one in known if one["number"] == number), None)
