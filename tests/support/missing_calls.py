"""The `sitecustomize` of earlier releases. The first three need calls that portable Python builds lack."""

import os

if not hasattr(os, "RWF_DSYNC"):

    def _write_durably(descriptor, buffers, offset, _flags):
        written = os.pwrite(descriptor, b"".join(buffers), offset)
        os.fdatasync(descriptor)
        return written

    def _create_memory_file(name, flags=1):
        import ctypes

        return ctypes.CDLL(None).memfd_create(name.encode(), flags)

    os.RWF_DSYNC, os.pwritev, os.memfd_create = 2, _write_durably, _create_memory_file
