"""`/certificates`: lists and downloads certificates, and changes which of them a link trusts."""

from __future__ import annotations

import datetime
import hashlib
from collections.abc import Callable, Collection
from typing import Final, TypeVar

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.api.management.auth.access_log import AccessLog
from gateway.api.management.certificate_list import CertificateList, list_certificates, trust_store
from gateway.api.ports import Ports
from gateway.api.request import ApiError, Request, Response, json_response
from gateway.api.route import Route
from gateway.core.contracts.trust import CertificateUse, StoredCertificate, TrustStore
from gateway.core.role import Role

T = TypeVar("T")


class TrustChange(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A decision to trust a rejected certificate, or to stop trusting one."""

    link: str
    sha256: str
    trusted: bool


class CertificateResource:
    """The routes under `/certificates`. They select certificates by fingerprint, never by file name."""

    def __init__(self, ports: Ports, worker: Worker, log: AccessLog) -> None:
        self._ports: Final = ports
        self._worker: Final = worker
        self._log: Final = log

    def routes(self) -> tuple[Route, ...]:
        """Return the routes."""
        return (
            Route(
                method="GET",
                path="/certificates",
                role=Role.ENGINEER,
                handle=self._list,
                summary="List the certificates of links, servers and uplinks, with their trust and expiry.",
                gives=CertificateList,
            ),
            Route(
                method="GET",
                path="/certificates/{link}/{sha256}",
                role=Role.ENGINEER,
                handle=self._download,
                summary="Download a certificate from a link's store, in DER format.",
            ),
            Route(
                method="POST",
                path="/certificates/trust",
                role=Role.ADMINISTRATOR,
                handle=self._change,
                summary="Trust a rejected certificate, or stop trusting one.",
                body=TrustChange,
            ),
        )

    async def _list(self, _request: Request) -> Response:
        site, state = self._ports.site(), self._ports.state
        now = datetime.datetime.fromtimestamp(self._ports.clock.wall_ns() / 1e9, datetime.UTC)
        return await self._worker.run(lambda: json_response(list_certificates(site, state, now)))

    async def _download(self, request: Request) -> Response:
        sha256 = request.variables["sha256"]
        _, stored = await self._find(request.variables["link"], sha256, tuple(CertificateUse))
        named = (("Content-Disposition", f'attachment; filename="certificate-{sha256[:16]}.der"'),)
        return Response(200, stored.der, "application/pkix-cert", named)

    async def _change(self, request: Request) -> Response:
        body, caller = request.json(TrustChange), request.caller
        use = CertificateUse.REJECTED if body.trusted else CertificateUse.TRUSTED
        store, stored = await self._find(body.link, body.sha256, (use,))
        action = "trust-certificate" if body.trusted else "distrust-certificate"
        target = f"{body.link}: SHA-256 {body.sha256[:32]}…"
        await self._log.change(caller, action, target)
        try:
            await self._run(lambda: (store.trust if body.trusted else store.distrust)(stored.der))
        except ApiError as error:
            await self._log.record(caller.issuer, caller.peer, action, whom=target, why_not=str(error))
            raise
        return Response(204, b"")

    async def _find(
        self, link: str, sha256: str, uses: Collection[CertificateUse]
    ) -> tuple[TrustStore, StoredCertificate]:
        site, state = self._ports.site(), self._ports.state

        def find() -> tuple[TrustStore, StoredCertificate]:
            store, errors = trust_store(site, link, state), list[str]()
            if store is None:
                raise ApiError(404, f"there is no link {link:.100} with certificates of its own")
            for stored in store.certificates(errors.append):
                if stored.use in uses and hashlib.sha256(stored.der).hexdigest() == sha256:
                    return store, stored
            kind = f"{next(iter(uses))} certificate" if len(uses) == 1 else "certificate"
            raise ApiError(404, "; ".join([f"{link} has no {kind} with this fingerprint", *errors]))

        return await self._run(find)

    async def _run(self, work: Callable[[], T]) -> T:
        try:
            return await self._worker.run(work)
        except ValueError as error:
            raise ApiError(409, str(error)) from error
        except OSError as error:
            raise ApiError(503, f"cannot access the certificates: {error}") from error
