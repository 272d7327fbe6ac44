"""`gateway cluster verify`: compares what the sites' stores hold, independently of the stream's records.

Start reading at `verifier.py`, which runs a verification. `inventory.py` answers its requests at each site.
"""
