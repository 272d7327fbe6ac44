"""What the storage service answers over HTTPS."""
