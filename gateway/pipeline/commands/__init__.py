"""Commands from any source: validation, audit, queueing and execution, and manual overrides.

Every source calls `dispatcher`. It passes the command to `gatekeeper`, which checks it (`judgement`), writes
it to `audit`, waits for its turn (`point_queue`) and calls the driver.
"""
