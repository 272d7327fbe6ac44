"""Size limits on requests from applications. `docs/reference/storage-api.md` has the same table."""

from __future__ import annotations

from typing import Final

from gateway.cluster.storage.entries import VALUE_BYTES_MAX

__all__ = ["VALUE_BYTES_MAX"]

# Limit (Storage platform): Length of one key.
# Beyond: The request is rejected as `Invalid`.
KEY_BYTES_MAX: Final = 1000  # the store allows slightly more, for internal key prefixes
# Limit (Storage platform): Size of one request over gRPC or HTTP.
# Beyond: The request is rejected as `Invalid`. Above twice this size, gRPC reports `RESOURCE_EXHAUSTED`.
MESSAGE_BYTES_MAX: Final = 4 << 20  # the default receive limit of gRPC clients
RECEIVED_BYTES: Final = 2 * MESSAGE_BYTES_MAX  # gRPC accepts this much, so that the rejection can say why
ENTRIES_BYTES: Final = MESSAGE_BYTES_MAX - (16 << 10)  # size of an unpaged response; the rest is framing
# Limit (Storage platform): Size of one gRPC request without a valid token.
# Beyond: The request is rejected without being parsed.
ANONYMOUS_BYTES_MAX: Final = 16 << 10
# Limit (Storage platform): Items of a list in a request. Most lists have a lower limit of their own.
# Beyond: `INVALID_ARGUMENT` over gRPC, 400 over HTTP.
LIST_ITEMS_MAX: Final = 100_000
# Limit (Storage platform): Keys read in one call.
# Beyond: The request is rejected as `Invalid`.
READS_MAX: Final = 1000  # keys per call
# Limit (Storage platform): Writes in one call.
# Beyond: The request is rejected as `Invalid`.
WRITES_MAX: Final = 100  # per call
# Limit (Storage platform): Total size of the values and labels in one call.
# Beyond: The request is rejected as `Invalid`.
WRITE_BYTES_MAX: Final = 1_000_000  # all values and labels in one call
CONDITIONS_MAX: Final = 100
# Limit (Storage platform): Entries in one page.
# Beyond: The request is rejected as `Invalid`.
PAGE_MAX: Final = 1000  # entries
PAGE_DEFAULT: Final = 100
PAGE_BYTES: Final = 2 << 20  # per page; the last entry may exceed it
RANGES_MAX: Final = 100  # per watch
PART_BYTES: Final = 2 << 20  # changes of one revision per message; the last change may exceed it
LEASES_MAX: Final = 100  # per call
LEASE_MS_MIN: Final = 1000
LEASE_MS_MAX: Final = 86_400_000
# Limit (Storage platform): Labels per entry.
# Beyond: The request is rejected as `Invalid`.
LABELS_MAX: Final = 64
LABEL_NAME_BYTES_MAX: Final = 100
# Limit (Storage platform): Length of the text in one label.
# Beyond: The request is rejected as `Invalid`.
LABEL_TEXT_BYTES_MAX: Final = 1000
CONTENT_TYPE_BYTES_MAX: Final = 200
