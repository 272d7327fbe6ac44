"""Mail submission over SMTP. The functions block, so call them in a thread."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import datetime
import email.policy
import smtplib
from collections.abc import Iterator, Mapping, Sequence
from email.message import EmailMessage
from email.utils import format_datetime, make_msgid
from pathlib import Path
from typing import Final, NamedTuple

from gateway.aio.bounded_smtp import BoundedSmtp
from gateway.aio.clock import SystemClock
from gateway.aio.tls import TlsFileError, TlsFiles, client_context
from gateway.config.keys.web_address import parse_url
from gateway.config.parsing.bounded_read import SECRET_BYTES_MAX, read_bounded
from gateway.core.errors import GatewayError, LinkError
from gateway.features.alarms.notifications.config import MailServer

# Limit (Notifications): Time for a whole SMTP session.
# Beyond: The attempt fails and is retried.
TIMEOUT_S: Final = 30.0

_CHALLENGE: Final = 334  # RFC 4954 §4
_AUTHENTICATED: Final = 235
_OK: Final = 250
_FORWARDED: Final = 251
_CLOSING: Final = 421
_PERMANENT: Final = 500  # this code and above; RFC 5321 §4.2.1
_TOO_LARGE: Final = 552  # in reply to MAIL with a SIZE; RFC 1870 §6.1
_SEVEN_BIT: Final = email.policy.default.clone(cte_type="7bit")  # 8 bits need an extension; RFC 6152 §3


class DeliveryError(GatewayError):
    """No address accepted the notification. The exception's text gives the reason."""


class ContentRejectedError(DeliveryError):
    """The receiver rejected this message because of its size or content. It may accept another one."""


class UplinkUnavailableError(DeliveryError):
    """The uplink is not connected to its broker, or received no acknowledgement."""


class Rejection(NamedTuple):
    """The reason why a message did not reach one address."""

    reason: str
    is_permanent: bool = False
    is_about_content: bool = False  # see `ContentRejectedError`
    is_about_uplink: bool = False  # see `UplinkUnavailableError`


def send_mail(server: MailServer, to: Sequence[str], subject: str, text: str) -> dict[str, Rejection]:
    """Submit one mail, and return the addresses that the server rejected. It accepted all others.

    Raises `DeliveryError` if the session fails as a whole.
    """
    with _session(server) as smtp:
        rejected = _submit(smtp, server.sender, to, subject, text)
    return {
        address: Rejection(f"{server.server} rejected {address}: {_reply(code, message)}", code >= _PERMANENT)
        for address, (code, message) in rejected.items()
    }


def check_server(server: MailServer) -> None:
    """Connect and log in, without sending a mail. Raises `DeliveryError`."""
    with _session(server):
        pass


def check_addresses(server: MailServer, to: Sequence[str], *, timeout_s: float) -> dict[str, int]:
    """Log in and name the sender and the addresses, without sending a mail.

    Return the reply code for each rejected address. Raises `DeliveryError`.
    """
    with _session(server, timeout_s) as smtp:
        if not to:
            return {}
        has_utf8 = smtp.has_extn("smtputf8")
        needs_utf8 = has_utf8 and not "".join([server.sender, *to]).isascii()
        code, reply_text = smtp.mail(server.sender, ["SMTPUTF8"] if needs_utf8 else [])
        if code != _OK:
            raise smtplib.SMTPSenderRefused(code, reply_text, server.sender)
        codes = {address: smtp.rcpt(address)[0] if has_utf8 or address.isascii() else 553 for address in to}
        return {address: code for address, code in codes.items() if code not in {_OK, _FORWARDED}}


@contextlib.contextmanager
def _session(server: MailServer, timeout_s: float | None = None) -> Iterator[smtplib.SMTP]:
    host, port = server.server.host, server.server.port
    password = None if server.password_file is None else read_secret(Path(server.password_file))
    try:
        token = None if server.client is None else _fetch_token(server)
        context = client_context(TlsFiles(ca=Path(server.ca) if server.ca else None))
        implicit = context if server.tls == "always" else None
        smtp = BoundedSmtp(host, port, timeout_s=timeout_s or TIMEOUT_S, tls=implicit)
        with contextlib.closing(smtp):
            if server.tls == "starttls":
                smtp.starttls(context=context)
            smtp.ehlo_or_helo_if_needed()
            if token is not None:  # the empty response ends a rejection that is sent as a challenge
                login = f"user={server.username}\x01auth=Bearer {token}\x01\x01"
                _authenticate(smtp, "XOAUTH2", [login.encode(), b""])
            elif server.username is not None and password is not None:
                _log_in(smtp, server.username, password)
            yield smtp
            with contextlib.suppress(OSError):  # the mail is accepted; a retry would duplicate it
                smtp.quit()
    except TlsFileError as error:
        raise DeliveryError(f"{server.server}: {error}") from error
    except (OSError, UnicodeError) as error:  # SMTPException is an OSError
        failure = ContentRejectedError if _is_about_content(error) else DeliveryError
        raise failure(f"{server.server}: {_reason(error)}") from error


def read_secret(path: Path) -> bytes:
    """Read a password or token file, stripping any byte order mark and trailing newline. Raises
    `DeliveryError`.
    """
    try:
        return read_bounded(path, SECRET_BYTES_MAX).removeprefix(b"\xef\xbb\xbf").rstrip(b"\r\n")
    except OSError as error:
        raise DeliveryError(f"{path}: {error.strerror or error}") from error


def _fetch_token(server: MailServer) -> str:
    """Request an OAuth token for one session. Raises `DeliveryError`, which never quotes the response."""
    # only sites with OAuth need the HTTP client
    from gateway.aio.http.async_client import NoResponseError
    from gateway.kit.http.http_client import OAUTH_RESPONSE_BYTES_MAX, create_client
    from gateway.kit.http.oauth import TokenResponseError, request_token

    assert server.client is not None  # the configuration has been checked
    assert server.secret_file is not None
    assert server.token_url is not None
    address, tls = parse_url(server.token_url), TlsFiles(ca=Path(server.ca) if server.ca else None)
    login = server.client, read_secret(Path(server.secret_file)).decode().strip()
    parameters = {"scope": " ".join(server.scopes)} if server.scopes else {}
    client = create_client(
        address, tls=tls, clock=SystemClock(), body_bytes_max=OAUTH_RESPONSE_BYTES_MAX, proxy=server.proxy
    )
    try:
        return asyncio.run(request_token(client, address, parameters, login=login)).text
    except TokenResponseError as error:
        reason = f"status {error.status} {error.code}".strip()
    except NoResponseError as error:
        reason = str(error.without_response_text())
    except (LinkError, TimeoutError) as error:
        reason = str(error) or "no response"
    raise DeliveryError(f"cannot get an OAuth token from {address.host}: {reason}")


def _log_in(smtp: smtplib.SMTP, username: str, password: bytes) -> None:
    if username.isascii() and password.isascii():
        smtp.login(username, password.decode())
        return
    # smtplib encodes credentials as ASCII, but RFC 4616 specifies UTF-8.
    mechanisms = smtp.esmtp_features.get("auth", "").upper().split()
    if "PLAIN" in mechanisms:
        mechanism, responses = "PLAIN", [b"\0" + username.encode() + b"\0" + password]
    elif "LOGIN" in mechanisms:
        mechanism, responses = "LOGIN", [username.encode(), password]
    else:
        raise smtplib.SMTPException("a login with non-ASCII characters needs AUTH PLAIN or LOGIN")
    _authenticate(smtp, mechanism, responses)


def _authenticate(smtp: smtplib.SMTP, mechanism: str, responses: list[bytes]) -> None:
    code, reply_text = smtp.docmd("AUTH", mechanism)
    while code == _CHALLENGE and responses:
        code, reply_text = smtp.docmd(base64.b64encode(responses.pop(0)).decode())
    if code != _AUTHENTICATED:
        raise smtplib.SMTPAuthenticationError(code, reply_text)


def _submit(
    smtp: smtplib.SMTP, sender: str, to: Sequence[str], subject: str, text: str
) -> Mapping[str, tuple[int, bytes]]:
    """Send the mail and return the server's reply for each rejected address."""
    # smtplib would reject the whole mail because of one address that needs SMTPUTF8.
    unsupported = () if smtp.has_extn("smtputf8") else [address for address in to if not address.isascii()]
    rejected = dict.fromkeys(unsupported, (553, b"the server does not support non-ASCII addresses"))
    addresses = [address for address in to if address not in rejected]
    if not addresses:
        return rejected
    message = EmailMessage(_SEVEN_BIT)
    message["From"], message["To"], message["Subject"] = sender, ", ".join(addresses), subject
    message["Date"] = format_datetime(datetime.datetime.now(datetime.UTC))
    message["Message-ID"] = make_msgid(domain=sender.partition("@")[2])
    message["Auto-Submitted"] = "auto-generated"  # RFC 3834: suppresses out-of-office replies
    message.set_content(text)
    try:
        return rejected | smtp.send_message(message, sender, addresses)
    except smtplib.SMTPRecipientsRefused as error:
        for code, reply_text in error.recipients.values():
            if code == _CLOSING:  # the addresses that were already accepted get nothing either
                raise smtplib.SMTPResponseException(code, reply_text) from error
        return rejected | error.recipients


def _is_about_content(error: Exception) -> bool:
    if isinstance(error, smtplib.SMTPDataError):
        return error.smtp_code >= _PERMANENT
    return isinstance(error, smtplib.SMTPSenderRefused) and error.smtp_code == _TOO_LARGE


def _reason(error: Exception) -> str:
    if isinstance(error, smtplib.SMTPResponseException):
        return _reply(error.smtp_code, error.smtp_error)
    return str(error) or type(error).__name__


def _reply(code: int, reply_text: bytes | str) -> str:
    text = reply_text.decode(errors="replace") if isinstance(reply_text, bytes) else reply_text
    return f"{code} {' '.join(text.split())[:200]}"
