"""The child process that runs pydicom and pynetdicom, so that images never enter the gateway's memory.

Start with `__main__`; `channel` is its connection to the gateway.
"""
