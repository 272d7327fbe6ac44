"""Optional destinations: the documents that they miss while their queue is full, and catching up.

Start with `gateway.features.documents.storage.ledger`. `relocation` keeps their queues from filling the disk.
"""
