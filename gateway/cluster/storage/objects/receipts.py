"""Receipts for chunks: every member can tell that an application has sent one, and until when it is kept."""

from __future__ import annotations

import hmac
from typing import Final

from gateway.cluster.storage.generated.object_service_pb2 import ChunkReceipt
from gateway.cluster.storage.shared_keys import SharedKey

KEPT_S: Final = 86_400  # a chunk for an object to come
_SIGNATURE_BYTES: Final = 16


class ReceiptSigner:
    """`key`: the members' own."""

    def __init__(self, key: SharedKey) -> None:
        self._key: Final = key

    def sign(self, application: str, digest: bytes, size: int, *, now_s: int) -> ChunkReceipt:
        """For a chunk that is on the disks."""
        receipt = ChunkReceipt(sha256=digest, size=size)
        receipt.kept_until.seconds = now_s + KEPT_S
        receipt.signature = self._signature(application, receipt)
        return receipt

    def is_signed(self, application: str, receipt: ChunkReceipt) -> bool:
        """Whether this application got it from a member of this site."""
        return hmac.compare_digest(receipt.signature, self._signature(application, receipt))

    def _signature(self, application: str, receipt: ChunkReceipt) -> bytes:
        said = b"%b %d %d %b" % (
            receipt.sha256, receipt.size, receipt.kept_until.ToNanoseconds(), application.encode()
        )  # fmt: skip
        return hmac.digest(self._key.value, said, "sha256")[:_SIGNATURE_BYTES]
