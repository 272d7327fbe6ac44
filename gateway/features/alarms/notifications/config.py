"""The `notify` section: the recipients of alarm notifications by mail, webhook and MQTT."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Annotated, Any, ClassVar, Final, Literal
from urllib.parse import urlsplit

import msgspec
from pydantic import Field

from gateway.config.faults import Collector
from gateway.config.form_hints import FormHints
from gateway.config.keys.alarms import Priority
from gateway.config.keys.networks import is_local
from gateway.config.keys.proxy import HttpProxy, proxy_problems
from gateway.config.keys.publish import Patterns
from gateway.config.keys.slow_lines import DayHours
from gateway.config.keys.web_address import parse_url
from gateway.config.keys.web_client import SECRET_HEADERS, Url
from gateway.config.model import Model, Name
from gateway.config.parsing.tree import Mapping as MappingNode
from gateway.config.referenced_files import Connection
from gateway.config.resolve.links import resolve_file_paths
from gateway.config.resolve.reading import SectionReader
from gateway.config.secret_marks import Secret, SecretEntries
from gateway.config.values import Duration, FileRef, Host, HostPort, Text
from gateway.core.errors import Problem
from gateway.features.alarms.notifications.template_check import template_problems

_ADDRESS: Final = re.compile(r"[^@\s<>,;:\"]+@[^@\s<>,;:\"]+")
_OAUTH_KEYS: Final = ("secret_file", "token_url", "scopes", "proxy")  # those that need `client`
_DAYS: Final = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")


class MailServer(Model):
    """The SMTP server through which mail is sent."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("server", "tls", "from", "username", "password_file"),
        labels={
            "tls": "Encryption",
            "from": "Sender",
            "client": "OAuth client ID",
            "secret_file": "OAuth client secret",
            "token_url": "OAuth token URL",
            "scopes": "OAuth scopes",
        },
        examples={"server": "mail.plant.example:587", "from": "gateway@plant.example"},
        shown_if=dict.fromkeys(_OAUTH_KEYS, ("client",)),
    )

    server: Annotated[HostPort, Host(default_port=587, port_low=1)] = Field(
        description="Host and port. Default port: 587."
    )
    tls: Literal["starttls", "always", "off"] = Field(
        "starttls",
        description="starttls: upgrade the connection to TLS, as on port 587; always: use TLS from the "
        "start, as on port 465; off: no encryption.",
    )
    sender: Text = Field(alias="from", description="Sender address.")
    username: Text | None = Field(
        None, description="User name, if the server requires authentication. With OAuth: the mailbox."
    )
    password_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the password, or credential:NAME."
    )
    client: Text | None = Field(
        None, min_length=1, description="Client ID, to log in with OAuth 2 client credentials (XOAUTH2)."
    )
    secret_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the OAuth client secret, or credential:NAME."
    )
    token_url: Url | None = Field(None, description="URL of the OAuth token endpoint.")
    scopes: list[Text] = Field(
        default_factory=list, max_length=32, description="Scopes to request for an OAuth token."
    )
    proxy: HttpProxy | None = Field(
        None, description="An HTTP proxy through which `token_url` is reached. Mail does not use it."
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None, description="CA certificates that verify the server and `token_url`. Default: the system's."
    )

    def problems(self) -> Iterable[Problem]:
        if not _ADDRESS.fullmatch(self.sender):
            yield Problem(("from",), self.sender, "a mail address such as gw1@plant.example")
        if self.client is not None:
            yield from self._oauth_problems()
            return
        if self.password_file is not None and self.tls == "off":
            yield Problem(("tls",), "a password without TLS", "starttls or always")
        if (self.username is None) != (self.password_file is None):
            missing = "username" if self.username is None else "password_file"
            yield Problem((), f"no {missing}", "username and password_file together")
        for key in _OAUTH_KEYS:
            if getattr(self, key):
                yield Problem((key,), f"{key} without client", "client as well")

    def _oauth_problems(self) -> Iterable[Problem]:
        yield from proxy_problems(self.proxy)
        for key in ("username", "secret_file", "token_url"):
            if getattr(self, key) is None:
                yield Problem(("client",), f"client without {key}", f"{key} as well")
        if self.password_file is not None:
            yield Problem(("client",), "a login with password_file and with client", "only one of them")
        if self.tls == "off":
            yield Problem(("tls",), "an OAuth token without TLS", "starttls or always")
        if (
            self.token_url
            and (url := parse_url(self.token_url)).scheme == "http"
            and not is_local(url.host.host)
        ):
            yield Problem(("token_url",), f"a secret that is sent unencrypted to {url.host}", "https://")


class MessageTopic(Model):
    """The uplink and topic on which notifications are published."""

    form_hints: ClassVar[FormHints] = FormHints(refers={"uplink": ("uplink",)})

    uplink: Name = Field(description="Name of the uplink.")
    topic: Text = Field(min_length=1, description="Topic. It can contain {gateway} and {site}.")


class Recipient(Model):
    """A notification recipient: the delivery channel, the alarms it receives, and when."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("mail", "webhook", "priority"),
        labels={
            "mail": "Mail addresses",
            "webhook": "Webhook URL",
            "priority": "Lowest priority",
            "secret_file": "Signing secret",
            "after": "Escalate after",
            "repeat": "Remind every",
            "mqtt": "Publish to a topic",
        },
        examples={"mail": "shift@plant.example"},
        initial={"priority": "medium"},
        groups={
            "Which alarms and when": ("match", "hours", "after", "repeat", "days"),
            "Webhook": ("token_file", "secret_file", "ca", "headers", "body", "proxy"),
            "Notify through a broker": ("mqtt",),
        },
        help={
            "mail": "",
            "match": "Only alarms of these tags, as device/tag. `*` is a wildcard.",
            "body": "Template of the request: JSON, or plain text. It can contain placeholders.",
        },
        shown_if={
            **dict.fromkeys(("token_file", "secret_file", "ca", "headers", "body", "proxy"), ("webhook",))
        },
    )

    mail: list[Text] = Field([], max_length=50, description="Mail addresses.")
    webhook: Annotated[Text, Secret()] | None = Field(
        None,
        description="URL to which notifications are posted as JSON, such as `https://pager.example/gw1`.",
    )
    secret_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the secret for signing webhook requests."
    )
    token_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None,
        description="File with a token for the webhook. It is sent as `Authorization: Bearer`, or in the "
        "headers that contain {token}.",
    )
    headers: Annotated[dict[str, Text], SECRET_HEADERS] = Field(
        default_factory=dict,
        max_length=32,
        description="HTTP headers for the webhook. Values can contain placeholders.",
    )
    body: Annotated[Any, SecretEntries()] = Field(
        None,
        description="Template for the webhook's body: a mapping or list is sent as JSON, a string as plain "
        "text. Default: the standard JSON message.",
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None, description="CA certificates that verify the webhook. Default: the system's."
    )
    proxy: HttpProxy | None = Field(None, description="An HTTP proxy through which the webhook is reached.")
    mqtt: MessageTopic | None = Field(
        None,
        description="Topic on which notifications are published as JSON, such as `{uplink: cloud, topic: "
        "pager/gw1}`.",
    )
    priority: Priority = Field("high", description="Lowest alarm priority that is sent.")
    match: Patterns = Field(("*/*",), description="device/tag patterns, as in `publish`.")
    after_ns: Annotated[int, Duration(high="1d")] = Field(
        "0s",
        validate_default=True,
        alias="after",
        description="How long an alarm must stay unacknowledged before the recipient is notified.",
    )
    repeat_ns: Annotated[int, Duration("1m", "7d")] | None = Field(
        None,
        alias="repeat",
        description="Interval between reminders until the alarm is acknowledged. Default: no reminders.",
    )
    hours: DayHours | None = Field(
        None,
        description="Hours of the day in which the recipient is notified, such as 06:00-18:00. Default: "
        "always.",
    )
    days: list[Literal["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"]] = Field(
        [],
        description="Calendar days on which the recipient is notified, also with `hours` that pass midnight. "
        "Default: every day.",
    )

    def problems(self) -> Iterable[Problem]:
        if len(self.channels) != 1:
            description = " and ".join(self.channels) or "no mail, webhook or mqtt"
            yield Problem((), description, "exactly one of mail, webhook and mqtt")
        for number, address in enumerate(self.mail):
            if not _ADDRESS.fullmatch(address):
                yield Problem(("mail", number), address, "a mail address such as anna@plant.example")
        if self.webhook is None:
            for key in ("secret_file", "token_file", "headers", "body", "ca", "proxy"):
                if getattr(self, key) not in (None, {}):
                    yield Problem((key,), f"{key} without webhook", f"webhook, or no {key}")
            return
        if not _is_http_url(self.webhook):
            yield Problem(("webhook",), self.webhook, "a URL such as https://pager.example/gw1")
        yield from proxy_problems(self.proxy)
        yield from template_problems(self.headers, self.body, has_token=self.token_file is not None)

    @property
    def channels(self) -> list[str]:
        """The configured delivery channels: mail, webhook or mqtt. A valid recipient has exactly one."""
        configured = {
            "mail": bool(self.mail),
            "webhook": self.webhook is not None,
            "mqtt": self.mqtt is not None,
        }
        return [channel for channel, is_given in configured.items() if is_given]

    def is_on_duty_at(self, weekday: int, minute: int) -> bool:
        """Return whether the recipient is notified at this time.

        Monday is 0, and `minute` counts from midnight.
        """
        if self.days and _DAYS[weekday] not in self.days:
            return False
        return self.hours is None or self.hours.contains(minute)


def _is_http_url(url: str) -> bool:
    try:
        parts = urlsplit(url)
    except ValueError:  # such as an unclosed bracket
        return False
    return parts.scheme in {"http", "https"} and bool(parts.hostname)


def port_error(url: str) -> str:
    """Return an error message if the URL's port is invalid, otherwise ""."""
    try:
        is_valid = urlsplit(url).port != 0
    except ValueError:
        is_valid = False
    return "" if is_valid else "the port is not a number from 1 to 65535"


class NotifySection(Model):
    """Alarm notifications: the mail server and the recipients."""

    server: MailServer | None = Field(None, description="The SMTP server for mail.")
    console: Text = Field("", description="URL of the web console, for the links in notifications.")
    to: dict[Name, Recipient] = Field(
        default_factory=dict, description="The recipients, by name: people, groups or services."
    )

    def problems(self) -> Iterable[Problem]:
        if self.server is not None:
            yield from (
                Problem(("server", *problem.path), problem.found, problem.expected)
                for problem in self.server.problems()
            )
        for name, recipient in self.to.items():
            yield from (
                Problem(("to", name, *problem.path), problem.found, problem.expected)
                for problem in recipient.problems()
            )
            if recipient.mail and self.server is None:
                yield Problem(
                    ("to", name, "mail"), "mail without a server", "notify: {server: …} alongside `to`"
                )


class NotifySpec(msgspec.Struct, frozen=True, kw_only=True):
    """The `notify` section with absolute file paths."""

    server: MailServer | None
    console: str
    to: Mapping[str, Recipient]


def read_notify(reading: SectionReader) -> NotifySpec | MailServer | None:
    """Return the section with absolute paths and expanded topics.

    Without recipients nothing is sent, so only the mail server is returned, for its connection test.
    """
    section, node, errors = reading.model(NotifySection), reading.node, reading.faults
    if section is None or not isinstance(node, MappingNode):
        return None
    server, recipients = section.server, dict(section.to)
    if not recipients:  # the files of an unused server need not exist
        errors = Collector()
        errors.root, errors.console_secrets_dir = reading.faults.root, reading.faults.console_secrets_dir
        errors.staged_secrets = reading.faults.staged_secrets
    if server is not None:
        server = resolve_file_paths(
            server, node.items["server"], node.places["server"], errors, Connection("notify", "server")
        )
    if not recipients:
        return server
    listed = node.items["to"]
    assert isinstance(listed, MappingNode)
    for name, recipient in recipients.items():
        written = listed.items[name]
        if recipient.mqtt is not None and isinstance(written, MappingNode):
            mqtt = recipient.mqtt
            topic = reading.reserve_topic(
                mqtt.uplink, mqtt.topic, written.items["mqtt"], purpose="messages", owner=name
            )
            mqtt = mqtt.model_copy(update={"topic": topic})
            recipient = recipient.model_copy(update={"mqtt": mqtt})
        recipients[name] = resolve_file_paths(recipient, written, listed.places[name], errors)
    return NotifySpec(server=server, console=section.console.rstrip("/"), to=recipients)
