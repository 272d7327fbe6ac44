"""Signed chunk receipts, with which any member can verify that an application uploaded a chunk and when it
expires.
"""

from __future__ import annotations

import hmac
from typing import Final

from gateway.cluster.storage.generated.object_service_pb2 import ChunkReceipt
from gateway.cluster.storage.shared_keys import SharedKey

RECEIPT_LIFETIME_S: Final = 86_400  # how long an uploaded chunk is kept while it waits for its commit
_SIGNATURE_BYTES: Final = 16


class ReceiptSigner:
    """Signs and verifies chunk receipts with the key that the site's members share."""

    def __init__(self, key: SharedKey) -> None:
        self._key: Final = key

    def sign(self, application: str, digest: bytes, size: int, *, now_s: int) -> ChunkReceipt:
        """Return a signed receipt for a chunk that has been stored."""
        receipt = ChunkReceipt(sha256=digest, size=size)
        receipt.kept_until.seconds = now_s + RECEIPT_LIFETIME_S
        receipt.signature = self._signature(application, receipt)
        return receipt

    def is_signed(self, application: str, receipt: ChunkReceipt) -> bool:
        """Return whether a member of this site issued the receipt to this application."""
        return hmac.compare_digest(receipt.signature, self._signature(application, receipt))

    def _signature(self, application: str, receipt: ChunkReceipt) -> bytes:
        message = b"%b %d %d %b" % (
            receipt.sha256, receipt.size, receipt.kept_until.ToNanoseconds(), application.encode()
        )  # fmt: skip
        return hmac.digest(self._key.value, message, "sha256")[:_SIGNATURE_BYTES]
