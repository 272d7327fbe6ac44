"""Replication of keys between sites, by rules.

Start with `agent`, which runs at one member of each site; `ports` is all that its parts use.
"""
