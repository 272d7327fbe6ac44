"""The files in `audit/` of the state directory: series of JSON lines, `STEM-000001.jsonl`, of bounded size.

Start with `series`. It writes and rotates them, and `reading` reads them, also from another process. Each
user of a series defines its own records, except the shared ones about users and tokens in `access`.
"""
