"""Mails over SMTP. Blocking: for a thread."""

from __future__ import annotations

import datetime
import smtplib
from collections.abc import Sequence
from email.message import EmailMessage
from email.utils import format_datetime, make_msgid
from pathlib import Path
from typing import Final

from gateway.aio.tls import trusting
from gateway.config.notify import MailServer
from gateway.config.whole_file import SECRET_BYTES_MAX, read_whole
from gateway.core.errors import GatewayError

TIMEOUT_S: Final = 30.0


class NotSent(GatewayError):
    """Nobody took the message, and why."""


def send_mail(server: MailServer, to: Sequence[str], subject: str, text: str) -> None:
    """Hand one mail in. Raises `NotSent` where not every recipient is taken."""
    message = EmailMessage()
    message["From"], message["To"], message["Subject"] = server.sender, ", ".join(to), subject
    message["Date"] = format_datetime(datetime.datetime.now(datetime.UTC))
    message["Message-ID"] = make_msgid(domain=server.sender.partition("@")[2])
    message["Auto-Submitted"] = "auto-generated"  # RFC 3834: nobody's holiday answers it
    message.set_content(text)
    host, port = server.server.host, server.server.port
    try:
        context = trusting(file=server.ca)
        is_whole = server.tls == "always"
        link = (
            smtplib.SMTP_SSL(host, port, timeout=TIMEOUT_S, context=context)
            if is_whole
            else smtplib.SMTP(host, port, timeout=TIMEOUT_S)
        )
        with link:
            if server.tls == "starttls":
                link.starttls(context=context)
            if server.username is not None and server.password_file is not None:
                link.login(server.username, _secret(Path(server.password_file)))
            refused = link.send_message(message)
    except (OSError, smtplib.SMTPException) as error:
        raise NotSent(f"{server.server}: {_reason(error)}") from error
    if refused:
        raise NotSent(f"{server.server} refuses {', '.join(refused)}")


def _secret(path: Path) -> str:
    return read_whole(path, SECRET_BYTES_MAX).decode().rstrip("\r\n")


def _reason(error: Exception) -> str:
    if isinstance(error, smtplib.SMTPResponseException):
        said = error.smtp_error
        return f"{error.smtp_code} {said.decode(errors='replace') if isinstance(said, bytes) else said}"
    return str(error) or type(error).__name__
