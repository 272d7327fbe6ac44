"""Check each etcd member separately, to find out how many more may fail."""

from __future__ import annotations

import asyncio
from typing import Final
from urllib.parse import urlsplit

import msgspec

from gateway.api.management.wire import EtcdSettings, Redundancy
from gateway.cluster.storage.engines.etcd_client import MEMBERS, RANGE, EtcdClient
from gateway.cluster.storage.generated import etcd_pb2 as m
from gateway.core.errors import GatewayError

TIMEOUT_S: Final = 2.0  # for retries; an attempt that has begun is completed


class MemberCheck:
    """Reads `key` through each address, which needs no further rights. The caller must `close` it."""

    def __init__(self, settings: EtcdSettings, key: bytes) -> None:
        self._settings: Final = settings
        self._key: Final = key
        self._clients: Final[dict[str, EtcdClient]] = {}

    async def close(self) -> None:
        """Close the connections."""
        await asyncio.gather(*[client.close() for client in self._clients.values()])

    async def check(self) -> Redundancy:
        """Return the members that do not serve, and the failures tolerated if all members are listed."""
        addresses = self._settings.addresses
        members = dict(zip(addresses, await asyncio.gather(*map(self._member_at, addresses)), strict=True))
        absent = tuple([address for address, member in members.items() if member is None])
        serving = [address for address in addresses if address not in absent]
        if not serving:  # without a majority, the remaining members cannot read either
            running = await asyncio.gather(*map(self._is_running, addresses))
            down = [address for address, is_running in zip(addresses, running, strict=True) if not is_running]
            return Redundancy(survives=0, absent=tuple(down) or absent)
        try:
            listed = await self._clients[serving[0]].request(MEMBERS, m.MembersRequest())
        except GatewayError:  # a proxy or the user's rights may not allow it; the number is then unknown
            return Redundancy(absent=absent)
        voters = {member.id for member in listed.members if not member.is_learner}
        reached = voters.intersection(members.values())
        advertised = {
            member.id: [urlsplit(url).netloc for url in member.client_urls] for member in listed.members
        }
        # The addresses can be compared only if `addresses` has them as etcd advertises them.
        if absent and all(address in advertised.get(members[address] or 0, ()) for address in serving):
            others = [advertised[voter] for voter in voters - reached]
            if unlisted := sorted(own[0] for own in others if own and set(own).isdisjoint(addresses)):
                return Redundancy(absent=absent, unlisted=tuple(unlisted))
        if len(reached) + len(absent) < len(voters):
            return Redundancy(absent=absent)
        return Redundancy(survives=max(0, len(reached) - len(voters) // 2 - 1), absent=absent)

    async def _is_running(self, address: str) -> bool:
        """A member lists the others without asking them."""
        try:
            await self._clients[address].request(MEMBERS, m.MembersRequest())
        except GatewayError:
            return False
        return True

    async def _member_at(self, address: str) -> int | None:
        """Return the ID of the member at an address, or None unless it is part of a majority."""
        if address not in self._clients:
            settings = msgspec.structs.replace(self._settings, addresses=(address,))
            self._clients[address] = EtcdClient(settings, timeout_s=TIMEOUT_S)
        try:
            return (
                await self._clients[address].request(RANGE, m.RangeRequest(first=self._key))
            ).header.member
        except GatewayError:
            return None
