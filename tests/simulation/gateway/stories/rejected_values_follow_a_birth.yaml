# Values that were set aside are sent after a birth. They are no backlog that must end with the birth's value.
seed: 27
site:
  pumps: {template: true}
  engineer: {}
  host: {}
steps:
  - wait 3
  - host goes refuse
  - wait 12
  - engineer trial select 3 all
  - wait 12
  - engineer reload rename 1 p6
  - wait 0.1
  - host goes up
  - wait 17
  - engineer killed rename 1 p1
