"""The `proxy` setting, which uplinks, webhooks and the fleet share."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Annotated, ClassVar

from pydantic import Field

from gateway.config.form_hints import FormHints
from gateway.config.model import Model
from gateway.config.secret_marks import SecretInUrl
from gateway.config.values import FileRef, Host, HostPort, Text
from gateway.core.errors import Problem


class HttpProxy(Model):
    """An HTTP proxy through which the connection is made."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("address", "username", "password_file"), examples={"address": "proxy.plant.example:3128"}
    )

    address: Annotated[HostPort, Host(), SecretInUrl()] = Field(
        description="Host and port: `proxy.plant.example:3128`."
    )
    username: Text | None = Field(None, description="User name, if the proxy requires authentication.")
    password_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the password, or credential:NAME."
    )

    def problems(self) -> Iterable[Problem]:
        if (self.username is None) != (self.password_file is None):
            missing = "username" if self.username is None else "password_file"
            yield Problem((), f"no {missing}", "both username and password_file, or neither")


def proxy_problems(proxy: HttpProxy | None) -> Iterator[Problem]:
    """Yield the problems of a model's key `proxy`, for that model's `problems`."""
    if proxy is None:
        return
    for problem in proxy.problems():
        yield Problem(("proxy", *problem.path), problem.found, problem.expected)
    if ":" in (proxy.username or ""):  # RFC 7617, section 2
        yield Problem(("proxy", "username"), "a user name with a colon", "none: Basic login cannot send it")
