"""The default check of a broker's access rules (`echo: births`), which does not require read access.

A missing echo of NBIRTH means that the node may not write its topics, or only that it may not read them. With
MQTT 5 the node finds out which by leaving with an NDEATH of QoS 1: it is the only message of an edge node for
which Sparkplug does not require QoS 0. With MQTT 3.1.1 the only evidence is that the echo used to arrive.
"""

from __future__ import annotations

import logging
from pathlib import Path
from typing import Final

from gateway.core.clock import NS_PER_S
from gateway.core.errors import StorageError
from gateway.core.tasks import Launch, RunInThread
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_file import StateFile, as_json
from gateway.kit.sparkplug.wire.topics import Address, MessageType
from gateway.uplink.sparkplug.echo import NO_ECHO, TIMEOUT_NS, Echoes

_log = logging.getLogger("gateway.uplink")

FIRST_TIMEOUT_NS: Final = NS_PER_S // 2  # for the echo of NBIRTH from a broker that has never sent one
_DISABLE_HINT: Final = "; if the rules are as intended, set `echo: false`"


class EchoHistory:
    """The brokers that have echoed the node's NBIRTH. A file next to `path` keeps them across restarts."""

    def __init__(
        self, path: Path, *, filesystem: FileSystem, run_in_thread: RunInThread, launch: Launch
    ) -> None:
        self._file: Final = StateFile(
            AtomicFile(filesystem, path.with_name(f"{path.name}.echoed")),
            as_json(list[str]),
            consequence="a restart forgets which brokers echo Sparkplug births",
        )
        self._run_in_thread: Final = run_in_thread
        self._launch: Final = launch
        self._brokers: frozenset[str] = frozenset()

    def __contains__(self, broker: str) -> bool:
        return broker in self._brokers

    async def load(self) -> None:
        """Load the history from its file. A corrupt file counts as empty."""
        try:
            stored = await self._run_in_thread(self._file.load)
        except StorageError as error:
            _log.error("cannot read which brokers echo Sparkplug births", extra={"reason": str(error)})
        else:
            self._brokers |= frozenset(stored or ())

    def record(self, broker: str, *, has_echoed: bool) -> None:
        """Record the behaviour of a broker."""
        brokers = self._brokers | {broker} if has_echoed else self._brokers - {broker}
        if brokers != self._brokers:
            self._brokers = brokers
            self._file.stage(sorted(brokers))
            self._launch("sparkplug-save-echoes", self._flush())

    async def _flush(self) -> None:
        await self._run_in_thread(self._file.flush)


class BirthEchoes(Echoes):
    """Expects echoes of births only, and only from a broker that lets the node read them."""

    no_echo = NO_ECHO + _DISABLE_HINT

    def __init__(self, address: Address, history: EchoHistory) -> None:
        super().__init__(address, has_data=False)
        self._history: Final = history
        self._death: Final = address.topic(MessageType.NDEATH)
        self._writable: Final[set[str]] = set()  # brokers that accepted the NDEATH of their last connection
        self._broker = ""
        self._has_reason_codes = False
        self._is_expecting = True

    async def load(self) -> None:
        """Load the history of brokers that have echoed NBIRTH."""
        await self._history.load()

    def on_connected(self, broker: str, *, has_reason_codes: bool) -> None:
        """Start a connection, choosing the echo timeout from the broker's history."""
        self._broker, self._has_reason_codes = f"{broker} {self._birth}", has_reason_codes
        self._is_expecting = self._broker not in self._writable
        self._writable.discard(self._broker)
        self._timeout_ns = TIMEOUT_NS if self._broker in self._history else FIRST_TIMEOUT_NS

    def sent(self, topic: bytes, payload: bytes) -> None:
        """Expect the echo of a message, unless this broker is known not to echo."""
        if self._is_expecting:
            super().sent(topic, payload)

    def receive(self, topic: str, payload: bytes) -> bool:
        """Handle a message like `Echoes.receive`, and record that the broker echoes NBIRTH."""
        was_pending = self.is_birth_pending
        is_own = super().receive(topic, payload)
        if was_pending and not self.is_birth_pending:
            self._timeout_ns, self.remark = TIMEOUT_NS, ""
            self._history.record(self._broker, has_echoed=True)
        return is_own

    def death_accepted(self) -> None:
        """Handle an acknowledged NDEATH, which shows that the node has write access."""
        if not self.is_birth_pending:  # the echo was only late
            return
        self._writable.add(self._broker)
        self._history.record(self._broker, has_echoed=False)
        self.refusal = ""
        self.remark = self._unverified_warning("it accepts NDEATH, but does not echo births")

    def death_rejected(self, reason: str) -> None:
        """Handle a rejected NDEATH, which shows that the node lacks write access."""
        self.refusal = (
            f"{self._birth}: no echo from the broker, which rejects {self._death}: {reason}; allow this "
            "client to publish to the node's topics"
        )

    def _birth_missing(self) -> bool:
        if self._has_reason_codes:
            self.needs_death = True
        elif self._broker in self._history:
            self.refusal = f"{self._birth}: the echo used to arrive, but now there is {self.no_echo}"
        else:
            self._sent.clear()
            self._due.clear()
            self._is_expecting = self.is_birth_pending = False
            self.refusal, self.remark = "", self._unverified_warning("it does not echo births")
            return False
        return True

    def _unverified_warning(self, finding: str) -> str:
        return (
            f"delivery is not verified, and the broker may drop data silently: {finding};"
            " to verify it, allow this client to read its own topics and set `echo: true`"
        )
