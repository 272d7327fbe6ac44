"""The management routes of the storage platform: applications, conflicts, leaders and verification.

Start with `applications`.
"""
