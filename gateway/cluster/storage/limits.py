"""How large things may be that programs send. `docs/storage.md` has the same table."""

from __future__ import annotations

from typing import Final

from gateway.cluster.storage.entries import VALUE_BYTES_MAX

__all__ = ["VALUE_BYTES_MAX"]

# Limit (Storage platform): One key.
# Beyond: The request is refused as `Invalid`.
KEY_BYTES_MAX: Final = 1000  # the store takes a few more, for keys of our own about it
# Limit (Storage platform): One request over gRPC or HTTP.
# Beyond: The request is refused as `Invalid`. Above twice this size, gRPC reports `RESOURCE_EXHAUSTED`.
MESSAGE_BYTES_MAX: Final = 4 << 20  # what clients of gRPC take by default
RECEIVED_BYTES: Final = 2 * MESSAGE_BYTES_MAX  # gRPC delivers this much, so that the refusal can say why
ENTRIES_BYTES: Final = MESSAGE_BYTES_MAX - (16 << 10)  # of a response without pages; the rest is framing
# Limit (Storage platform): One gRPC request without a valid token.
# Beyond: It is refused without being parsed.
ANONYMOUS_BYTES_MAX: Final = 16 << 10
# Limit (Storage platform): Items of a list in a request. Most lists have a lower limit of their own.
# Beyond: `INVALID_ARGUMENT` over gRPC, 400 over HTTP.
LIST_ITEMS_MAX: Final = 100_000
# Limit (Storage platform): Keys that one call reads.
# Beyond: The request is refused as `Invalid`.
READS_MAX: Final = 1000  # keys in one call
# Limit (Storage platform): Writes in one call.
# Beyond: The request is refused as `Invalid`.
WRITES_MAX: Final = 100  # in one call
# Limit (Storage platform): All values and labels in one call.
# Beyond: The request is refused as `Invalid`.
WRITE_BYTES_MAX: Final = 1_000_000  # of all values and labels in one call
CONDITIONS_MAX: Final = 100
# Limit (Storage platform): Entries in one page.
# Beyond: The request is refused as `Invalid`.
PAGE_MAX: Final = 1000  # entries
PAGE_DEFAULT: Final = 100
PAGE_BYTES: Final = 2 << 20  # of a page: the last entry may go above
RANGES_MAX: Final = 100  # of one watch
PART_BYTES: Final = 2 << 20  # of the changes of one revision in a message: the last one may go above
LEASES_MAX: Final = 100  # in one call
LEASE_MS_MIN: Final = 1000
LEASE_MS_MAX: Final = 86_400_000
# Limit (Storage platform): Labels of one entry.
# Beyond: The request is refused as `Invalid`.
LABELS_MAX: Final = 64
LABEL_NAME_BYTES_MAX: Final = 100
# Limit (Storage platform): Text of one label.
# Beyond: The request is refused as `Invalid`.
LABEL_TEXT_BYTES_MAX: Final = 1000
CONTENT_TYPE_BYTES_MAX: Final = 200
