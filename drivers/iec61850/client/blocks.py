"""Enables a report control block. This module and `controls` are the only ones that write to a relay."""

from __future__ import annotations

import ipaddress
from collections.abc import Sequence
from typing import Final

from drivers.iec61850.client.requests import Client, ServiceError
from drivers.iec61850.config import ReportBlock
from drivers.iec61850.references import Reference
from drivers.iec61850.wire import data, mms, report
from drivers.iec61850.wire.mms import Name
from gateway.kit.driver import ber

# How long the block stays reserved after a disconnect. The number is unusual, so that it identifies the
# gateway's reservation in a relay without Owner.
RESERVATION_S: Final = 7
_UNBUFFERED: Final = report.SEQUENCE | report.REASON | report.DATA_SET | report.REVISION
_BUFFERED: Final = _UNBUFFERED | report.TIME | report.OVERFLOW | report.ENTRY_ID
_FIELD_NAMES: Final = {  # the optional fields that nothing replaces, as SCL names them
    report.SEQUENCE: "seqNum",
    report.TIME: "timeStamp",
    report.REASON: "reasonCode",
    report.OVERFLOW: "bufOvfl",
    report.ENTRY_ID: "entryID",
    report.REVISION: "configRef",
}
_REQUIRED: Final = ("RptID", "RptEna", "DatSet", "OptFlds", "TrgOps")
_BUFFER_START: Final = bytes(8)
_NAME_MAX: Final = 32


class BlockError(ServiceError):
    """A block cannot be used at present."""


class ControlBlock:
    """An instance of a block, with the attributes that the relay had when it was read."""

    def __init__(self, client: Client, name: Name, attributes: dict[str, bytes]) -> None:
        self.name: Final = name
        self.key: Final = "/".join(name)  # the full reference, which is also the default of RptID
        self.is_buffered: Final = name[1].split("$")[1] == "BR"
        self.attributes: Final = attributes
        self._client: Final = client

    @classmethod
    async def read(cls, client: Client, model: ReportBlock, ied: str) -> ControlBlock:
        """Read the configured instance, and never another: an idle one may belong to a control centre."""
        reference = Reference.parse(model.at, ied)
        for suffix in ("",) if model.instance is None else (f"{model.instance:02}", ""):
            for constraint in ("BR", "RP"):
                domain, item = reference.variable(constraint)
                name = domain, item + suffix
                if (kind := await client.type_of(name)) is not None:
                    ((tag, content),) = await client.read([name])
                    return cls(client, name, _attributes(kind, tag, content))
        advice = (
            "set `instance` if its name ends with a number" if model.instance is None else "check `instance`"
        )
        raise BlockError(f"the relay has no such block: {advice}")

    @property
    def triggers(self) -> int:
        """The effective TrgOps."""
        triggers = data.bits(self.attributes["TrgOps"])
        return triggers if any(self.attributes.get("IntgPd", b"")) else triggers & ~report.INTEGRITY

    @property
    def options(self) -> int:
        """The OptFlds."""
        return data.bits(self.attributes["OptFlds"]) & 0x3FF

    @property
    def missing_fields(self) -> list[str]:
        """The optional fields that the gateway needs and the reports lack."""
        missing = self._required_options & ~self.options
        return [name for field, name in _FIELD_NAMES.items() if missing & field]

    @property
    def _required_options(self) -> int:
        return _BUFFERED if self.is_buffered else _UNBUFFERED

    @property
    def data_set(self) -> Name | None:
        """The name of the block's data set."""
        domain, _, item = self.attributes["DatSet"].decode("latin-1").rpartition("/")
        return (domain or self.name[0], item.replace(".", "$")) if item else None

    def check_free(self, local_address: str, *, was_used: bool = False) -> None:
        """Raise `BlockError` if another client has the block. Some relays would let the gateway take it.

        `was_used` says that this gateway or its partner has received reports from the block.
        """
        owner = _owner(self.attributes.get("Owner", b""))
        seconds = int.from_bytes(self.attributes.get("ResvTms", b""), signed=True)
        is_ours = bool(owner) and owner == local_address
        # A block that the relay's configuration assigns to the gateway is always reserved.
        if any(self.attributes["RptEna"]) or (any(self.attributes.get("Resv", b"")) and not is_ours):
            user = "an earlier connection from this address" if is_ours else owner or "another client"
            raise BlockError(f"it is in use by {user}")
        if was_used and not owner and seconds == RESERVATION_S:
            return
        # -1 without an owner: the relay's configuration assigns it, and the user says that it is ours.
        if not is_ours and (seconds > 0 or (seconds < 0 and owner)):
            raise BlockError(f"it is reserved for {owner or 'another client or an earlier connection'}")

    async def reserve(self) -> None:
        """Reserve the block, which edition 2.1 requires. Older relays may reject that, yet enable it."""
        if "Resv" in self.attributes:
            await self._try_write("Resv", data.encode_bool(True))
        elif "ResvTms" in self.attributes and not self.attributes["ResvTms"].startswith(b"\xff"):
            await self._try_write("ResvTms", ber.encode(data.INTEGER, RESERVATION_S))

    async def create_data_set(self, members: Sequence[Name]) -> Name:
        """Create a data set for the block, unless an earlier connection has, and return its name."""
        node, _, block = self.name[1].split("$")
        name = self.name[0], f"{node}$gw{block[len(node) + 3 - _NAME_MAX :]}"
        try:
            await self._client.request(mms.define_list(name, members), bytes)
        except ServiceError as error:
            if str(error) != mms.OBJECT_EXISTS:
                raise BlockError(f"cannot create a data set: {error}") from None
        await self._write("DatSet", ber.encode(data.VISIBLE, "/".join(name).encode()))
        if "ConfRev" in self.attributes:
            ((_, self.attributes["ConfRev"]),) = await self._client.read([self.attribute("ConfRev")])
        return name

    async def configure(self, model: ReportBlock) -> None:
        """Add missing optional fields. Write configured settings only if they differ: that erases events."""
        wanted = self.options | self._required_options
        if wanted != self.options and await self._try_write("OptFlds", data.encode_bits(wanted, 10)):
            await self._read_bits("OptFlds")
        if model.triggers is not None:
            triggers = sum({report.TRIGGERS[trigger] for trigger in model.triggers})
            if triggers != data.bits(self.attributes["TrgOps"]):
                await self._write("TrgOps", data.encode_bits(triggers, 6))
                await self._read_bits("TrgOps")
        for name, time_ns in (("IntgPd", model.integrity_ns), ("BufTm", model.buffer_time_ns)):
            if time_ns is not None and time_ns // 10**6 != int.from_bytes(self.attributes.get(name, b"")):
                await self._write(name, ber.encode(data.UNSIGNED, time_ns // 10**6))

    async def resume(self, entry_ids: Sequence[bytes]) -> bool:
        """Continue after the first of the entries that the relay has, or else return False and rewind."""
        for entry_id in entry_ids:
            if await self._try_write("EntryID", ber.encode(data.OCTETS, entry_id)):
                return True
        await self._try_write("EntryID", ber.encode(data.OCTETS, _BUFFER_START))
        return False

    async def enable(self) -> None:
        """Start the reports."""
        await self._write("RptEna", data.encode_bool(True))

    async def interrogate(self) -> bool:
        """Request a general interrogation, and return whether the relay will send one."""
        is_offered = self.triggers & report.INTERROGATION
        return bool(is_offered) and await self._try_write("GI", data.encode_bool(True))

    def attribute(self, name: str) -> Name:
        """Return the variable of one attribute."""
        return self.name[0], f"{self.name[1]}${name}"

    async def _read_bits(self, name: str) -> None:
        """Read a written attribute back: a relay may confirm the write, and keep some bits as they were."""
        ((tag, content),) = await self._client.read([self.attribute(name)])
        if tag == data.BITS and len(content) > 1 and content[0] < 8:
            self.attributes[name] = content

    async def _write(self, name: str, value: bytes) -> None:
        try:
            await self._client.write(self.attribute(name), value)
        except ServiceError as error:
            raise BlockError(f"cannot write {name}: {error}") from None
        self.attributes[name] = value[ber.locate(value, 0)[0] :]

    async def _try_write(self, name: str, value: bytes) -> bool:
        try:
            await self._write(name, value)
        except BlockError:
            return False
        return True


def _attributes(kind: data.DataType, tag: int, content: bytes) -> dict[str, bytes]:
    if tag == data.FAILURE:
        raise BlockError(f"cannot read it: {mms.access_error(content)}")
    try:
        pairs = zip(kind.members, ber.split(content), strict=True)
        attributes = {name: value for (name, _), (found, value) in pairs if found != data.FAILURE}
        for name in _REQUIRED:
            if name not in attributes:
                raise BlockError(f"it has no readable {name}")
        data.bits(attributes["OptFlds"])
        data.bits(attributes["TrgOps"])
    except ValueError:
        raise BlockError("its value does not match its type") from None
    return attributes


def _owner(content: bytes) -> str:
    """Return the address in Owner, which relays send as bytes, padded or not, or as text."""
    if not any(content):
        return ""
    if len(content) not in {4, 16} and not any(content[:-4]):
        content = content[-4:].rjust(4, b"\0")
    elif len(content) > 16 and not any(content[4:]):
        content = content[:4]
    try:
        return str(ipaddress.ip_address(content if len(content) in {4, 16} else content.decode("latin-1")))
    except ValueError:
        return f"the client {content[:16].hex()}"
