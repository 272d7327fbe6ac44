"""`gateway cluster verify`: compares the sites' stores, independently of the stream's records.

Start with `verifier`; `inventory` handles its requests at each site.
"""
