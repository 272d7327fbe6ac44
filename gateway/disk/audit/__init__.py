"""The files in `audit/` of the state directory: series of JSON lines, `STEM-000001.jsonl`, of bounded size.

`series` writes and rotates them, and `reading` reads them, also from another process. Each user of a series
defines its own lines, except those about users and tokens, which many share and `access` defines.
"""
