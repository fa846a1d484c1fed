title: Leadership is transferred ten times under load, with only brief outages
repeat: 10
steps:
  - transfer
  - sleep: 1500ms
budget: {unavailable_max: 1500ms, unavailable_p50: 750ms, elections_max: 2}
