"""What sites agree on: writes at all of them or at none, and who leads."""
