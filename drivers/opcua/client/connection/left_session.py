"""The session left on the server by a lost connection. The next connection reactivates it or closes it."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable

from asyncua import Client, ua

_log = logging.getLogger("gateway.link")


class LeftSession:
    """Holds a link's last session if it could not be closed."""

    def __init__(self) -> None:
        self.should_resume = False  # whether its subscriptions are still needed
        self.has_successor = False  # a reload replaces the driver, so the current session must stay open
        self._client: Client | None = None

    @property
    def is_open(self) -> bool:
        """Whether the server may still have an unclosed session of this link."""
        return self._client is not None

    def keep(self, client: Client) -> None:
        """Store the session of a client whose connection was lost."""
        self._client = client

    def inherit(self, previous: LeftSession) -> None:
        """Take the session that the driver before a reload has left."""
        self._client, previous._client = previous._client, None

    async def recover(self, client: Client, activate: Callable[[], Awaitable[object]]) -> bool:
        """Move the stored session to the new channel of `client`. Return True if it is resumed there.

        `activate()` activates the client's session as the same user (Part 4, 5.7.3). Only one attempt is
        made.
        """
        left, self._client = self._client, None
        if left is None:
            return False
        session, policy = client.uaclient.session, client.security_policy
        session.restore_authentication_token(left.uaclient.session.authentication_token)
        client._server_nonce = left._server_nonce  # noqa: SLF001 - the library restores it only from a file
        client._policy_ids = left._policy_ids  # noqa: SLF001 - no API
        certificate = policy.peer_certificate
        # Without security, only CreateSession returns the certificate that encrypts the password.
        policy.peer_certificate = certificate or left.security_policy.peer_certificate
        try:
            await activate()
            if self.should_resume and client.server_url == left.server_url:
                client.session_timeout = left.session_timeout
                return True
            await client.uaclient.close_session(not self.should_resume)
        except ua.UaError as error:  # usually because the session has timed out
            _log.debug("previous session is not available", extra={"reason": str(error)})
        session.reset_authentication_token()
        policy.peer_certificate = certificate
        return False
