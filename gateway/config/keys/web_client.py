"""The keys with which an uplink or a driver reaches an HTTP server and logs in."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import Annotated, ClassVar, Final

from pydantic import AfterValidator, Field

from gateway.config.form_hints import FormHints
from gateway.config.keys.certificate_keys import CERTIFICATE_KEYS, pair_problems
from gateway.config.keys.proxy import HttpProxy, proxy_problems
from gateway.config.keys.web_address import WebAddress, parse_url
from gateway.config.model import Model
from gateway.config.parsing.scalars import clip
from gateway.config.secret_marks import Secret, SecretInUrl
from gateway.config.values import FileRef, Text
from gateway.core.errors import Problem

TOKEN_PLACEHOLDER: Final = "{token}"  # noqa: S105 - stands for the content of `token_file` in a header
SECRET_FILE_KEYS: Final = ("password_file", "token_file", "secret_file")
PEER_KEYS: Final = ("url", "token_url", "ca", "cert", "proxy")  # see `Tester.peer_keys`
SECRET_HEADERS: Final = Secret(
    public_keys=frozenset({"accept", "content-type", "user-agent"}),
    public_values=r"([A-Za-z]{1,12} )?\{\w+\}",  # such as `Bearer {token}`
)
HEADER_VALUE: Final = re.compile(r"[!-~]([ -~]*[!-~])?")  # RFC 9110, 5.5, without tabs and obsolete text
_HEADER_NAME: Final = re.compile(r"[A-Za-z0-9!#$%&'*+.^_`|~-]{1,128}")  # RFC 9110, 5.6.2
_RESERVED_HEADERS: Final = frozenset(
    {"connection", "content-encoding", "content-length", "expect", "transfer-encoding", "upgrade"}
)


def _check_url(text: str) -> str:
    parse_url(text)
    return text


Url = Annotated[str, Field(max_length=4096), AfterValidator(_check_url), SecretInUrl()]


class WebClientKeys(Model):
    """The address of an HTTP server, and the login. A subclass must report `client_problems`."""

    form_hints: ClassVar[FormHints] = FormHints(
        labels={
            "url": "URL",
            "client": "OAuth client ID",
            "secret_file": "OAuth client secret",
            "token_url": "OAuth token URL",
            "scopes": "OAuth scopes",
            "audience": "OAuth audience",
        },
        shown_if={**dict.fromkeys(("secret_file", "token_url", "scopes", "audience"), ("client",))},
    )

    url: Url = Field(description="URL of the server.")
    headers: Annotated[dict[str, Annotated[str, Field(max_length=8192)]], SECRET_HEADERS] = Field(
        default_factory=dict,
        max_length=32,
        description="Headers for each request. `{token}` in a value is replaced by the content of "
        "`token_file`.",
    )
    username: Text | None = Field(None, min_length=1, description="User name for Basic authentication.")
    password_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the password, or credential:NAME. A newline at its end is ignored."
    )
    token_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None,
        description="File with a token, or credential:NAME. It is sent in the Authorization header, unless "
        "one of `headers` contains `{token}`.",
    )
    client: Text | None = Field(
        None, min_length=1, description="Client ID, to log in with OAuth 2 client credentials."
    )
    secret_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the OAuth client secret, or credential:NAME."
    )
    token_url: Url | None = Field(None, description="URL of the OAuth token endpoint.")
    scopes: list[Text] = Field(
        default_factory=list, max_length=32, description="Scopes to request for an OAuth token."
    )
    audience: Text | None = Field(
        None, min_length=1, description="The `audience` parameter, for token endpoints that require it."
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None,
        description="File with the CA certificates that verify the server and `token_url` (PEM). Default: "
        "the system's.",
    )
    cert: Annotated[str, FileRef()] | None = Field(
        None, description="File with the client certificate (PEM)."
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the private key of the client certificate (PEM), or credential:NAME."
    )
    proxy: HttpProxy | None = Field(
        None, description="An HTTP proxy through which the server and `token_url` are reached."
    )

    @property
    def address(self) -> WebAddress:
        """The parsed `url`."""
        return parse_url(self.url)

    @property
    def uses_tls(self) -> bool:
        """Whether the server or the token endpoint needs a TLS context."""
        return any(parse_url(url).scheme == "https" for url in (self.url, self.token_url) if url)

    @property
    def has_token_header(self) -> bool:
        """Whether one of `headers` carries the content of `token_file`."""
        return any(TOKEN_PLACEHOLDER in value for value in self.headers.values())

    @property
    def logins(self) -> list[str]:
        """The keys that set the Authorization header. A valid model has at most one."""
        is_set = {
            "username": self.username is not None,
            "token_file": self.token_file is not None and not self.has_token_header,
            "client": self.client is not None,
            "headers": "authorization" in map(str.lower, self.headers),
        }
        return [key for key in is_set if is_set[key]]

    def client_problems(self) -> Iterator[Problem]:
        """Yield the problems of these keys, without quoting a header's value."""
        yield from pair_problems(self)
        yield from proxy_problems(self.proxy)
        for key in () if self.uses_tls else CERTIFICATE_KEYS:
            if getattr(self, key) is not None:
                yield Problem((key,), f"{key} without TLS", "a url that starts with https://")
        yield from self._header_problems()
        yield from self._login_problems()

    def plaintext_problems(self, is_local: Callable[[str], bool]) -> Iterator[Problem]:
        """Yield a problem for each URL over which a secret would leave this machine unencrypted."""
        has_secret = self.logins or self.token_file is not None
        for key, url in (("url", self.url if has_secret else None), ("token_url", self.token_url)):
            if url and (address := parse_url(url)).scheme == "http" and not is_local(address.host.host):
                found = f"a password or token that is sent unencrypted to {address.host}"
                yield Problem((key,), found, "https://, or a server on this machine")

    def _header_problems(self) -> Iterator[Problem]:
        seen: set[str] = set()
        for name, value in self.headers.items():
            path = ("headers", name)
            if not _HEADER_NAME.fullmatch(name):
                yield Problem(path, f"the header name {clip(name)!r}", "a name such as X-Api-Key")
            elif name.lower() in _RESERVED_HEADERS:
                yield Problem(path, f"the header {name}", "no such header: the gateway controls it")
            elif name.lower() in seen:
                yield Problem(path, f"the header {name} twice", "each header once")
            elif not HEADER_VALUE.fullmatch(value):
                expected = "printable ASCII characters, without spaces at either end"
                yield Problem(path, "a value that a header cannot carry", expected)
            elif TOKEN_PLACEHOLDER in value and self.token_file is None:
                yield Problem(path, "{token} without token_file", "token_file as well")
            seen.add(name.lower())

    def _login_problems(self) -> Iterator[Problem]:
        if len(logins := self.logins) > 1:
            yield Problem((logins[1],), f"a login with {' and with '.join(logins)}", "only one of them")
        if ":" in (self.username or ""):  # RFC 7617, section 2
            yield Problem(("username",), "a user name with a colon", "none: Basic login cannot send it")
        for key, needed in (
            ("username", "password_file"),
            ("password_file", "username"),
            ("client", "secret_file"),
            ("client", "token_url"),
            *((key, "client") for key in ("secret_file", "token_url", "scopes", "audience")),
        ):
            if getattr(self, key) and not getattr(self, needed):
                yield Problem((key,), f"{key} without {needed}", f"{needed} as well")
