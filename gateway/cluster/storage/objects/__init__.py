"""Large objects, stored in chunks on the members or in S3.

Start with `object_service`.
"""
