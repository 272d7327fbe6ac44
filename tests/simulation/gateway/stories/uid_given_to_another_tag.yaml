# A uid was rolled back and then given to the other tag, which received the waiting values.
seed: 820
site: {pumps: {}, engineer: {}, host: {}}
steps: [host goes refuse, engineer reload swap 1:a 1:b, engineer trial swap 1:a 1:b, wait 5, engineer rollback, engineer reload identify 1]
