# Model-labelled. Words are computed unless marked as published.
# Sources: yozik04/nibe.
extends: nibe-s-series
tags:
  heat-energy: {functions: [4], address: 3821, words: "5FFF 000D", value: 87654.3}
  energy-import: {functions: [4], address: 3823, words: "9447 0003", value: 23456.7}
