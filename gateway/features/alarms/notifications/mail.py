"""Mail submission over SMTP. The functions block, so call them in a thread."""

from __future__ import annotations

import base64
import contextlib
import datetime
import smtplib
from collections.abc import Iterator, Mapping, Sequence
from email.message import EmailMessage
from email.utils import format_datetime, make_msgid
from pathlib import Path
from typing import Final, NamedTuple

from gateway.aio.bounded_smtp import BoundedSmtp
from gateway.aio.tls import trusting
from gateway.config.whole_file import SECRET_BYTES_MAX, read_whole
from gateway.core.errors import GatewayError
from gateway.features.alarms.notifications.config import MailServer

# Limit (Notifications): Time for a whole SMTP session.
# Beyond: The attempt fails and is retried.
TIMEOUT_S: Final = 30.0

_CHALLENGE: Final = 334  # RFC 4954 §4
_AUTHENTICATED: Final = 235
_CLOSING: Final = 421
_PERMANENT: Final = 500  # this code and above; RFC 5321 §4.2.1
_TOO_LARGE: Final = 552  # in reply to MAIL with a SIZE; RFC 1870 §6.1


class NotSent(GatewayError):
    """No address accepted the message. The text gives the reason."""


class ContentRefused(NotSent):
    """The receiver refuses this message because of its size or content. It may accept another one."""


class UplinkUnavailable(NotSent):
    """The uplink has no connection to its broker, or gets no acknowledgement."""


class Rejection(NamedTuple):
    """Why a message did not reach one address."""

    reason: str
    is_permanent: bool = False
    is_about_content: bool = False  # see `ContentRefused`
    is_about_uplink: bool = False  # see `UplinkUnavailable`


def send_mail(server: MailServer, to: Sequence[str], subject: str, text: str) -> dict[str, Rejection]:
    """Submit one mail, and return the addresses that the server rejected. All others have it.

    Raises `NotSent` if the session fails as a whole.
    """
    with _session(server) as link:
        refused = _submit(link, server.sender, to, subject, text)
    return {
        address: Rejection(f"{server.server} refuses {address}: {_reply(code, message)}", code >= _PERMANENT)
        for address, (code, message) in refused.items()
    }


def check_server(server: MailServer) -> None:
    """Connect and log in, without sending a mail. Raises `NotSent`."""
    with _session(server):
        pass


@contextlib.contextmanager
def _session(server: MailServer) -> Iterator[smtplib.SMTP]:
    host, port = server.server.host, server.server.port
    try:
        context = trusting(file=server.ca)
        implicit = context if server.tls == "always" else None
        with contextlib.closing(BoundedSmtp(host, port, timeout_s=TIMEOUT_S, context=implicit)) as link:
            if server.tls == "starttls":
                link.starttls(context=context)
            link.ehlo_or_helo_if_needed()
            if server.username is not None and server.password_file is not None:
                _log_in(link, server.username, read_secret(Path(server.password_file)))
            yield link
            with contextlib.suppress(OSError):  # the mail is accepted; a retry would duplicate it
                link.quit()
    except (OSError, UnicodeError) as error:  # SMTPException is an OSError
        failure = ContentRefused if _is_about_content(error) else NotSent
        raise failure(f"{server.server}: {_reason(error)}") from error


def read_secret(path: Path) -> bytes:
    """Read a password or token without its byte order mark and line end. Raises `NotSent`."""
    try:
        return read_whole(path, SECRET_BYTES_MAX).removeprefix(b"\xef\xbb\xbf").rstrip(b"\r\n")
    except OSError as error:
        raise NotSent(f"{path}: {error.strerror or error}") from error


def _log_in(link: smtplib.SMTP, username: str, password: bytes) -> None:
    if username.isascii() and password.isascii():
        link.login(username, password.decode())
        return
    # smtplib encodes credentials as ASCII, but RFC 4616 specifies UTF-8.
    mechanisms = link.esmtp_features.get("auth", "").upper().split()
    if "PLAIN" in mechanisms:
        mechanism, responses = "PLAIN", [b"\0" + username.encode() + b"\0" + password]
    elif "LOGIN" in mechanisms:
        mechanism, responses = "LOGIN", [username.encode(), password]
    else:
        raise smtplib.SMTPException("a login with non-ASCII characters needs AUTH PLAIN or LOGIN")
    code, said = link.docmd("AUTH", mechanism)
    while code == _CHALLENGE and responses:
        code, said = link.docmd(base64.b64encode(responses.pop(0)).decode())
    if code != _AUTHENTICATED:
        raise smtplib.SMTPAuthenticationError(code, said)


def _submit(
    link: smtplib.SMTP, sender: str, to: Sequence[str], subject: str, text: str
) -> Mapping[str, tuple[int, bytes]]:
    """Return the server's reply for each rejected address."""
    # smtplib would refuse the whole mail because of one address that needs SMTPUTF8.
    unsupported = () if link.has_extn("smtputf8") else [one for one in to if not one.isascii()]
    refused = dict.fromkeys(unsupported, (553, b"the server does not support non-ASCII addresses"))
    addresses = [one for one in to if one not in refused]
    if not addresses:
        return refused
    message = EmailMessage()
    message["From"], message["To"], message["Subject"] = sender, ", ".join(addresses), subject
    message["Date"] = format_datetime(datetime.datetime.now(datetime.UTC))
    message["Message-ID"] = make_msgid(domain=sender.partition("@")[2])
    message["Auto-Submitted"] = "auto-generated"  # RFC 3834: suppresses out-of-office replies
    message.set_content(text)
    try:
        return refused | link.send_message(message, sender, addresses)
    except smtplib.SMTPRecipientsRefused as error:
        for code, said in error.recipients.values():
            if code == _CLOSING:  # the addresses that it had accepted got nothing either
                raise smtplib.SMTPResponseException(code, said) from error
        return refused | error.recipients


def _is_about_content(error: Exception) -> bool:
    if isinstance(error, smtplib.SMTPDataError):
        return error.smtp_code >= _PERMANENT
    return isinstance(error, smtplib.SMTPSenderRefused) and error.smtp_code == _TOO_LARGE


def _reason(error: Exception) -> str:
    if isinstance(error, smtplib.SMTPResponseException):
        return _reply(error.smtp_code, error.smtp_error)
    return str(error) or type(error).__name__


def _reply(code: int, said: bytes | str) -> str:
    text = said.decode(errors="replace") if isinstance(said, bytes) else said
    return f"{code} {' '.join(text.split())[:200]}"
