"""Partial updates of FHIR resources: read the server's version, merge a message into it, write it back.

Start with `instructions`. A map marks an entry of a transaction with `update`. Before the transaction is
sent, `completion` reads the resources that those entries address, and `merging` merges the entries into them.
`event_times` keeps a late message from overwriting newer data.
"""
