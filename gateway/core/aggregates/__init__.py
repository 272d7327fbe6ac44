"""Sums, counters and other functions over time.

Start with `time_functions`. The tests are in `tests/core/test_meter.py`, and with the package's two users:
`tests/pipeline/windows` and `tests/pipeline/journal/queries`.
"""
