# The outputs of a pump that a rollback brings back are inhibited, and the others take commands.
seed: 1
site:
  pumps: {}
  engineer: {}
  east: {}
steps:
  - engineer trial remove 2
  - wait 5
  - engineer rollback
  - wait 5
  - east command
