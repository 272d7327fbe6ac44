"""Configuration models for the `console` section: listen address and user authentication."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from typing import Annotated, Literal
from urllib.parse import urlsplit

from pydantic import Field

from gateway.config.installing import lacking
from gateway.config.model import Model
from gateway.config.secret_marks import NotSecret, SecretInUrl
from gateway.config.values import Duration, FileRef, Host, HostPort, Text
from gateway.core.errors import Problem


class ConsoleProxy(Model):
    """A reverse proxy in front of the console that authenticates users."""

    addresses: list[Text] = Field(
        min_length=1,
        description="Addresses of the proxy, such as 10.0.0.5 or 10.0.0.0/28. The header is ignored from "
        "other addresses.",
    )
    user_header: Annotated[Text, NotSecret("the name of a header")] = Field(
        "X-Forwarded-User",
        description="Header with the name of a user that the gateway has.",
    )

    def problems(self) -> Iterable[Problem]:
        for number, address in enumerate(self.addresses):
            try:
                ipaddress.ip_network(address)
            except ValueError:
                yield Problem(
                    ("addresses", number), address, "an IP address, or a network such as 10.0.0.0/28"
                )


class ConsoleOpenId(Model):
    """An OpenID Connect provider through which users log in."""

    issuer: Annotated[Text, SecretInUrl()] = Field(
        description="The provider's issuer URL, exactly as in its tokens: "
        "`https://login.plant.example/realms/ot`."
    )
    client: Text = Field(min_length=1, description="The gateway's client ID at the provider.")
    secret_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the secret of this client, or credential:NAME. Default: it has none."
    )
    url: Annotated[Text, SecretInUrl()] = Field(
        description="Address of the console as browsers see it. The provider must allow `URL/openid-return`."
    )
    groups: dict[str, Literal["viewer", "operator", "engineer", "administrator"]] = Field(
        min_length=1,
        description="The provider's groups, each with its role: `{ot-shift: operator}`. The highest role "
        "applies.",
    )
    label: Text = Field("your organisation", description="What the button says: Log in with …")
    scopes: list[Text] = Field(["profile"], description="Scopes to request besides openid.")
    name_claim: Text = Field("preferred_username", description="Claim that has the user's name.")
    groups_claim: Text = Field("groups", description="Claim that has the user's groups.")
    ca: Annotated[str, FileRef()] | None = Field(
        None, description="CA certificates that verify the provider. Default: the system's."
    )

    def problems(self) -> Iterable[Problem]:
        for key in ("issuer", "url"):
            parts = urlsplit(getattr(self, key))
            is_here = parts.hostname in {"localhost", "127.0.0.1", "::1"}
            if not parts.hostname or parts.scheme not in ({"http", "https"} if is_here else {"https"}):
                yield Problem((key,), getattr(self, key), "an address with https://")
        if lack := lacking("joserfc", package="joserfc", extra="openid"):
            yield Problem((), *lack)


class ConsoleSection(Model):
    """The web console."""

    listen: Annotated[HostPort, Host(port_low=0)] = Field(
        "127.0.0.1:8081",
        validate_default=True,
        description="Address and port of its pages: `0.0.0.0:8443` to accept other machines.",
    )
    tls: Literal["auto", "off"] = Field(
        "auto",
        description="auto: with TLS, unless only this machine can connect. off: without, for a proxy that "
        "has a certificate of its own.",
    )
    names: list[Text] = Field(
        [],
        max_length=50,
        description="Names under which browsers find this machine, for its certificate. The host name and "
        "the addresses of the machine are always in it.",
    )
    notice: Text = Field("", max_length=2000, description="What people read before they log in.")
    lock_ns: Annotated[int, Duration("1m", "30d")] = Field(
        "30m",
        validate_default=True,
        alias="lock",
        description="After this time without input, a page asks for the password again. Nothing that was "
        "typed is lost.",
    )
    session_ns: Annotated[int, Duration("10m", "30d")] = Field(
        "12h",
        validate_default=True,
        alias="session",
        description="How long a login lasts.",
    )
    openid: ConsoleOpenId | None = Field(
        None, description="An OpenID Connect provider at which people log in."
    )
    proxy: ConsoleProxy | None = Field(None, description="A proxy that authenticates users.")

    def problems(self) -> Iterable[Problem]:
        for key, section in (("openid", self.openid), ("proxy", self.proxy)):
            if section is not None:
                yield from (
                    Problem((key, *problem.path), problem.found, problem.expected)
                    for problem in section.problems()
                )
