"""Commands from any source: validation, audit, queueing and execution, and manual overrides.

Start with `dispatcher`.
"""
