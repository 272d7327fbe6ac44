"""The console's test of the mail server and the recipients. See `Feature.connections`.

A recipient gets a message only if the user asks for one. It is sent in the same way as by "Send test".
"""

from __future__ import annotations

import smtplib
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final, NoReturn
from urllib.parse import urlsplit

from msgspec.structs import replace

from gateway.aio.connection_steps import describe_http_status, step_connect
from gateway.aio.tasks.blocking_call import BlockingCall
from gateway.aio.tls import TlsFiles, client_context
from gateway.aio.transport.error_text import explain
from gateway.config.keys.zones import load_zone
from gateway.config.site import Site
from gateway.config.values import HostPort
from gateway.core.contracts.connection_test import WAIT_S, Connection, ConnectionTest, Tester, no_claims
from gateway.core.errors import LinkError
from gateway.features.alarms.notifications.config import MailServer, NotifySpec, Recipient, port_error
from gateway.features.alarms.notifications.delivery import Courier, Message, describe_subscription
from gateway.features.alarms.notifications.mail import DeliveryError, check_addresses
from gateway.features.alarms.notifications.outbox import new_message_id
from gateway.features.alarms.notifications.text import Sender
from gateway.features.alarms.notifications.webhook import WebhookStatusError

_SMTP_CODES: Final = {  # RFC 5321 §4.2.3, RFC 4954 §6
    421: "the service is not available",
    450: "the mailbox is temporarily unavailable",
    451: "temporary error in the server",
    454: "TLS or the login is temporarily unavailable",
    530: "the server requires a login, or TLS first",
    534: "the server requires another login method, such as an app password",
    535: "wrong user name or password",
    550: "no such mailbox, or the server does not relay for this sender",
    553: "the address is not allowed",
    554: "the server rejects this client, or does not relay for it",
}


def connections(site: Site) -> Iterator[Connection]:
    """Yield the mail server and each recipient."""
    notify = site.section(NotifySpec)
    server = site.section(MailServer) if notify is None else notify.server
    if server is not None:
        tester = _mail_tester(None)
        yield Connection(path=("notify", "server"), kind="mail server", name="", model=server, tester=tester)
    for name, recipient in () if notify is None else notify.to.items():
        model: MailServer | Recipient | None = recipient
        if recipient.mail:
            model, tester = server, _mail_tester(recipient)
        elif recipient.webhook is None:
            tester = _UPLINK
        else:
            has_login = recipient.proxy is not None and recipient.proxy.password_file is not None
            tester = _WEBHOOK_WITH_PROXY_LOGIN if has_login else _WEBHOOK
        yield Connection(path=("notify", "to", name), kind="recipient", name=name, model=model, tester=tester)


def _mail_tester(recipient: Recipient | None) -> Tester:
    async def run(test: ConnectionTest) -> None:
        await _test_mail(test, recipient)

    return Tester(
        run=run,
        claims=no_claims,
        peer_keys=("server", "tls", "ca", "token_url", "proxy"),
        can_send=recipient is not None,
    )


async def _test_mail(test: ConnectionTest, recipient: Recipient | None) -> None:
    server: MailServer = test.model
    steps, addresses = test.steps, () if recipient is None else recipient.mail
    steps.begin("Mail server")
    try:
        check = partial(check_addresses, server, addresses, timeout_s=2 * WAIT_S)
        codes = await BlockingCall("mail test", check).result()
    except DeliveryError as error:
        raise LinkError(f"{server.server}: {_describe_mail_error(error)}") from None
    login = f" and the login of {server.username}" if server.username else ""
    steps.passed(f"{server.server} accepted the connection{login}, with tls: {server.tls}")
    if recipient is None:
        return
    steps.begin("Addresses")
    if codes:
        steps.failed("; ".join(f"{address} was rejected: {_smtp(code)}" for address, code in codes.items()))
    elif not test.may_send:
        steps.passed(f"the server accepts mail to {', '.join(addresses)}; none was sent")
    else:
        steps.passed(f"the server accepts mail to {', '.join(addresses)}")
        await _send(test, recipient, addresses)


async def _test_webhook(test: ConnectionTest) -> None:
    recipient: Recipient = test.model
    url = recipient.webhook or ""
    test.steps.begin("Connect")
    if problem := port_error(url):
        raise LinkError(problem)
    parts = urlsplit(url)
    tls = None
    if parts.scheme == "https":
        tls = client_context(
            TlsFiles(ca=None if recipient.ca is None else test.site.directory / recipient.ca)
        )
    server = HostPort(parts.hostname or "", parts.port or (80 if tls is None else 443))
    await step_connect(test, server, tls, recipient.proxy)
    if test.may_send:
        await _send(test, recipient, [url])
    else:
        test.steps.begin("Message")
        test.steps.skipped("only a message can check the path and the login: send a test message")


async def _test_uplink(test: ConnectionTest) -> None:
    test.steps.begin("Message")
    test.steps.skipped(
        f"it is published through the uplink {test.model.mqtt.uplink}: test that uplink, apply the change, "
        'and use "Send test" in the alarm history'
    )


async def _send(test: ConnectionTest, recipient: Recipient, addresses: Sequence[str]) -> None:
    site, notify = test.site, test.site.section(NotifySpec)
    assert notify is not None
    test.steps.begin("Message")
    sender = Sender(
        gateway=site.public_name, site=site.site, zone=load_zone(site.time_zone), console=notify.console
    )
    text = f"This is a test.\n{describe_subscription(recipient)}\n"
    message = Message(id=new_message_id(), wall_ns=test.clock.wall_ns(), test_text=text)
    try:
        rejected = await Courier(sender, notify.server, _no_uplink).attempt(recipient, addresses, message)
    except DeliveryError as error:
        describe = _describe_mail_error if recipient.mail else _describe_webhook_error
        raise LinkError(describe(error)) from None
    if rejected:
        raise LinkError(f"the server rejected {', '.join(rejected)}")
    test.steps.passed(f"the {'mail server' if recipient.mail else 'webhook'} accepted a test message")


async def _no_uplink(*_arguments: object, **_options: object) -> NoReturn:
    raise LinkError("a test has no uplinks")


def _smtp(code: int) -> str:
    return f"{code} ({_SMTP_CODES[code]})" if code in _SMTP_CODES else f"code {code}"


def _describe_mail_error(error: DeliveryError) -> str:
    """Describe a failure by its SMTP code, because the text of a reply may be any service's banner."""
    cause = error.__cause__
    if isinstance(cause, smtplib.SMTPResponseException):
        if not 200 <= cause.smtp_code < 600:
            return "the peer is not a mail server"
        subjects = {smtplib.SMTPAuthenticationError: "login", smtplib.SMTPSenderRefused: "sender"}
        return f"the server rejected the {subjects.get(type(cause), 'request')}: {_smtp(cause.smtp_code)}"
    if isinstance(cause, smtplib.SMTPServerDisconnected):
        return f"{cause}; check the port and `tls`"
    return str(error) if cause is None else explain(cause)


def _describe_webhook_error(error: DeliveryError) -> str:
    cause = error.__cause__
    if isinstance(cause, WebhookStatusError):
        hint = ": redirects are not followed, so use the final URL" if 300 <= cause.status < 400 else ""
        return f"the webhook returned {describe_http_status(cause.status)}{hint}"
    if cause is None:  # an unusable secret file
        return str(error)
    return explain(cause) if isinstance(cause, OSError) else "the response is not valid HTTP"


_WEBHOOK: Final = Tester(
    run=_test_webhook,
    claims=no_claims,
    peer_keys=("webhook", "ca", "proxy"),
    sends_secrets=False,
    can_send=True,
)
_WEBHOOK_WITH_PROXY_LOGIN: Final = replace(_WEBHOOK, sends_secrets=True)  # connecting sends the password
_UPLINK: Final = Tester(run=_test_uplink, claims=no_claims)
