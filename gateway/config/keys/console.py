"""Configuration models for the `console` section: listen address and user authentication."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from typing import Annotated, Literal
from urllib.parse import urlsplit

from pydantic import Field

from gateway.config.keys.proxy import HttpProxy, proxy_problems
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
        description="Header that contains the name of a gateway user.",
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
        None, description="File that contains the client secret, or credential:NAME. Default: no secret."
    )
    url: Annotated[Text, SecretInUrl()] = Field(
        description="URL of the console as seen by browsers. The provider must allow the redirect URI "
        "`URL/openid-return`."
    )
    groups: dict[str, Literal["viewer", "operator", "engineer", "administrator"]] = Field(
        min_length=1,
        description="Maps the provider's groups to roles: `{ot-shift: operator}`. The highest role applies.",
    )
    label: Text = Field("your organisation", description="Name on the login button: Log in with …")
    scopes: list[Text] = Field(["profile"], description="Scopes to request besides openid.")
    name_claim: Text = Field("preferred_username", description="Claim that contains the user's name.")
    groups_claim: Text = Field("groups", description="Claim that contains the user's groups.")
    ca: Annotated[str, FileRef()] | None = Field(
        None, description="CA certificates used to verify the provider. Default: the system's trust store."
    )
    proxy: HttpProxy | None = Field(
        None, description="An HTTP proxy through which the gateway reaches the provider."
    )

    def problems(self) -> Iterable[Problem]:
        yield from proxy_problems(self.proxy)
        for key in ("issuer", "url"):
            parts = urlsplit(getattr(self, key))
            is_local = parts.hostname in {"localhost", "127.0.0.1", "::1"}
            if not parts.hostname or parts.scheme not in ({"http", "https"} if is_local else {"https"}):
                yield Problem((key,), getattr(self, key), "an https:// URL")


class ConsoleSection(Model):
    """The web console."""

    listen: Annotated[HostPort, Host(port_low=0)] = Field(
        "127.0.0.1:8081",
        validate_default=True,
        description="Address and port to listen on. Use `0.0.0.0:8443` to accept connections from other "
        "machines.",
    )
    tls: Literal["auto", "off"] = Field(
        "auto",
        description="auto: use TLS unless the console only accepts local connections. off: no TLS, for use "
        "behind a proxy that terminates TLS.",
    )
    names: list[Text] = Field(
        [],
        max_length=50,
        description="Additional host names for the console's certificate. The machine's host name and "
        "addresses are always included.",
    )
    notice: Text = Field("", max_length=2000, description="Notice shown on the login page.")
    lock_ns: Annotated[int, Duration("1m", "30d")] = Field(
        "30m",
        validate_default=True,
        alias="lock",
        description="Idle time after which a page locks and asks for the password again. Unsaved input "
        "is kept.",
    )
    session_ns: Annotated[int, Duration("10m", "30d")] = Field(
        "12h",
        validate_default=True,
        alias="session",
        description="Maximum duration of a login session.",
    )
    openid: ConsoleOpenId | None = Field(
        None, description="An OpenID Connect provider through which users log in."
    )
    proxy: ConsoleProxy | None = Field(None, description="A proxy that authenticates users.")

    def problems(self) -> Iterable[Problem]:
        for key, section in (("openid", self.openid), ("proxy", self.proxy)):
            if section is not None:
                yield from (
                    Problem((key, *problem.path), problem.found, problem.expected)
                    for problem in section.problems()
                )
