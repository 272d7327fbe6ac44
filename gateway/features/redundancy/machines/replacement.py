"""Replaces a member of a pair, on each of the members that keep running."""

from __future__ import annotations

import asyncio
import shlex
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final, TypeAlias

import msgspec

from gateway.api.reload import RELOAD_PATH, ReloadResult
from gateway.cluster.config import ClusterSection
from gateway.cluster.incoming import member_dns_name
from gateway.config.credentials import credential_name, credential_path
from gateway.config.files import MAIN_FILE
from gateway.core.errors import ConfigError, GatewayError
from gateway.features.redundancy.config import PairSpec
from gateway.features.redundancy.machines.files import (
    TLS_KEYS,
    MachineConfiguration,
    new_directory,
    with_sections,
)
from gateway.features.redundancy.machines.joining import Invitation, joining_steps, unused_epoch
from gateway.features.redundancy.role.place import Place, PlaceStatus
from gateway.features.redundancy.starter import (
    AUTHORITY,
    CERTIFICATES,
    file_errors,
    issue_certificate,
    parse_address,
)
from gateway.features.redundancy.views import PairView
from gateway.pipeline.views.source import ClusterView
from gateway.terminal.control_client import ControlRequestError

Control: TypeAlias = Callable[[str, str], Awaitable[bytes]]
"""Sends a method and a target to the running gateway, and returns the body. Raises `ControlRequestError`."""

_SETTLE_S: Final = 2.0  # for a removal that the leader has just begun
_VOTER: Final = b"# The third member of a redundant pair. It only votes, and needs no devices.\nversion: 1\n"


class Replacement:
    """The replacement of member `old`, on one machine. Its methods block, and raise `GatewayError`."""

    def __init__(
        self, config: Path, state: Path, control: Control, *, old: int, new: int | None, address: str | None
    ) -> None:
        """By default, the new member gets the next number and the address of the old one."""
        self._machine: Final = MachineConfiguration(config, state)
        if (cluster := self._machine.site.section(ClusterSection)) is None:
            raise GatewayError(f"{config}: found no `cluster` section, expected a member of a pair")
        if old not in (others := sorted(cluster.members.keys() - {cluster.member})):
            raise GatewayError(
                f"found member {old}, expected one of the others: {', '.join(map(str, others))}"
            )
        self._cluster: Final = cluster
        self._spec: Final = self._machine.site.section(PairSpec)
        self._control: Final = control
        self._old: Final = old
        self._new: Final = new or max(cluster.members) + 1
        self._address: Final = str(cluster.members[old] if address is None else parse_address(address))
        if self._new <= max(cluster.members):
            raise GatewayError(f"--by: found {new}, expected an unused number above {max(cluster.members)}")
        for number, used in cluster.members.items():
            if number != old and str(used) == self._address:
                raise GatewayError(f"--address: found that of member {number}, expected the new machine's")

    async def begin(self, directory: Path, *, days: int, wall_ns: int) -> list[str]:
        """On a gateway: create the new member's folder, apply the change, and return the next steps."""
        if self._spec is None or self._spec.is_voter:
            raise GatewayError("this member is not a gateway of a pair: start the replacement on a gateway")
        self._machine.require_outside(directory)
        await self._check()
        view = msgspec.json.decode(await self._control("GET", "/v1/redundancy"), type=PairView)
        if Place.name not in view.parts:
            raise GatewayError("the running gateway is too old for this command: upgrade and restart it")
        place = msgspec.convert(view.parts[Place.name], PlaceStatus)
        epoch = unused_epoch(place.highest_epoch, wall_ns)
        is_gateway, folder = self._old in self._spec.gateways, directory / f"{self._cluster.name}-{self._new}"
        if is_gateway and place.is_catching_up:  # each of two new gateways would wait for the other
            raise GatewayError(
                f"this new gateway has not caught up with gateway {self._old}: start that gateway or, if it "
                "is lost, run `gateway redundancy force`, and then try again. Nothing was changed"
            )
        with file_errors(directory), new_directory(folder):
            self._write_configuration(folder, is_gateway=is_gateway)
            notes = self._write_certificate(folder, days)
            secrets = self._machine.bundle.secrets if is_gateway else {}
            digest = self._machine.digest_with(self._sections()) if is_gateway else ""
            Invitation(member=self._new, is_joining=True, epoch=epoch, secrets=secrets, digest=digest).write(
                folder
            )
            await self._reload()
        others = sorted(self._cluster.members.keys() - {self._cluster.member, self._old})
        failure, address = await self._remove(), shlex.quote(self._address)
        return [
            self._summary() + (f"; the leader has yet to remove member {self._old}" if failure else ""),
            f"On member {' and '.join(map(str, others))}, run:",
            f"  gateway redundancy replace DIR {self._old} --by {self._new} --address {address}",
            *notes,
            f"Then copy {folder} to the new machine, and run there:",
            *joining_steps(self._machine if is_gateway else None),
        ]

    async def follow(self) -> list[str]:
        """On any other member: apply the change, and return a report."""
        await self._check()
        with file_errors(self._machine.directory):
            await self._reload()
        if failure := await self._remove():
            await asyncio.sleep(_SETTLE_S)
            failure = await self._remove()
        if failure:
            advice = f"run `gateway cluster remove {self._old}` on the leader"
            return [self._summary(), f"warning: member {self._old} is not removed yet ({failure}): {advice}"]
        return [self._summary()]

    def _summary(self) -> str:
        return f"member {self._new} at {self._address} replaces member {self._old}"

    async def _check(self) -> None:
        view, cluster = (
            msgspec.json.decode(await self._control("GET", "/v1/cluster"), type=ClusterView),
            self._cluster,
        )
        if (view.name, view.member) != (cluster.name, cluster.member):
            raise GatewayError(
                f"{self._machine.state}: found member {view.member} of {view.name}, expected member "
                f"{cluster.member} of {cluster.name}: specify its --state"
            )
        voters = {member.number: member.is_connected for member in view.members if member.role == "voter"}
        if voters.get(self._old):
            raise GatewayError(f"member {self._old} is still running: stop it first. Nothing was changed")
        if view.leader in {None, self._old} or 2 * sum(voters.values()) <= len(voters):
            raise GatewayError(
                "a replacement needs a majority with a leader: see `gateway cluster status`, and try again. "
                "Nothing was changed"
            )

    def _sections(self) -> dict[str, Any]:
        """Return this member's sections after the replacement."""
        cluster = self._machine.section("cluster")
        members = {number: at for number, at in cluster["members"].items() if int(number) != self._old}
        sections = {"cluster": cluster | {"members": members | {self._new: self._address}}}
        if self._spec is not None:
            sections["redundancy"] = pair = self._machine.section("redundancy")
            if self._old in self._spec.gateways:
                numbers = {each: self._new if each == self._old else each for each in self._spec.gateways}
                first = numbers[pair.pop("first", None) or min(numbers)]
                pair["gateways"] = list(numbers.values())
                if first != min(numbers.values()):
                    pair["first"] = first
        return sections

    def _write_configuration(self, folder: Path, *, is_gateway: bool) -> None:
        sections = {"gateway": self._machine.section("gateway") | {"name": folder.name}} | self._sections()
        sections["cluster"] |= {"member": self._new, **(TLS_KEYS if self._cluster.ca else {})}
        sections["cluster"].pop("listen", None)
        if is_gateway:
            own = [self._file(name) for name in (self._cluster.cert, self._cluster.key_file) if name]
            self._machine.copy_to(folder, sections, without=[str(path.absolute()) for path in own])
        else:
            folder.chmod(0o755)
            (folder / MAIN_FILE).write_bytes(with_sections({MAIN_FILE: _VOTER}, sections)[MAIN_FILE])

    def _write_certificate(self, folder: Path, days: int) -> list[str]:
        """Issue the new member's certificate, or return the instructions for a site with its own CA."""
        if self._cluster.ca is None:
            return []
        trusted, authority = self._file(self._cluster.ca).read_bytes(), folder.parent / AUTHORITY
        (folder / CERTIFICATES).mkdir(exist_ok=True)
        notes = []
        if authority.exists():
            if (authority / f"{self._cluster.name}.pem").read_bytes() not in trusted:
                raise GatewayError(f"{authority}: found another CA, expected that of {self._cluster.ca}")
            issue_certificate(folder.parent, self._new, days=days)
        else:
            notes.append(
                f"{authority} does not exist, so put a certificate for "
                f"{member_dns_name(self._cluster.name, self._new)} into {folder / CERTIFICATES}, "
                "as member.pem and member.key."
            )
        (folder / TLS_KEYS["ca"]).write_bytes(trusted)
        return notes

    def _file(self, name: str) -> Path:
        directory, credential = self._machine.directory, credential_name(name)
        return credential_path(credential, directory) if credential else directory / name

    async def _reload(self) -> None:
        with self._machine.editing(self._sections()):
            result = msgspec.json.decode(await self._control("POST", RELOAD_PATH), type=ReloadResult)
            if result.errors:
                raise ConfigError("\n".join(result.errors))
            view = msgspec.json.decode(await self._control("GET", "/v1/cluster"), type=ClusterView)
            if all(member.number != self._new for member in view.members):
                raise GatewayError(
                    f"the new members were not applied: check that the gateway runs "
                    f"{self._machine.directory}, undo any other change to `cluster`, and reload it"
                )

    async def _remove(self) -> str:
        """On the leader, remove the old member from the consensus. Return why it is still there."""
        try:
            await self._control("PUT", f"/v1/cluster?do=remove&member={self._old}")
        except ControlRequestError as error:
            return "" if error.code == 404 else str(error)
        return ""
