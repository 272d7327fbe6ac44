"""Trees of files: packed into pieces and patches, and put together again in a store by hash."""
