"""The message model, which turns the payloads of any transport into batches.

Start with `selection.py`: it decodes a payload, splits it into records and assigns them to devices.
`reader.py` reads the tags of a record. `models.py` has the keys, and docs/connect/messages.md is the manual.
"""
