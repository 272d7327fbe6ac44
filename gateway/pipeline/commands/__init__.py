"""Commands from any source: validation, audit, queueing and execution, and manual overrides.

Start with `dispatcher`. Every source calls it, and it passes the command to `gatekeeper`, which checks it
(`admission`), records it (`ledger`), queues it (`point_queue`) and calls the driver (`execution`). `groups`
does the same for commands with several values.
"""
