"""Packs file trees into chunks and patches, and reassembles them in a content-addressed store.

Start with `tree`, then `packing`.
"""
