"""One run of a search: the services, the steps, and the fault.

    kinds ──► run ──► result
               ├── steps, services, starts, leaders, leases, comparison: wait and look
               │        └── rules/: say what follows from each look
               ├── injector: gives the fault its means; sweeper: does so for several
               └── cases/: the actions of a property, instead of a fault

Nothing here does I/O, except through the run's `backend.cluster` and its clock.

    activity   follows the objects and the services during one wait
    control    lets a search act on a run that another thread performs
    hidden     hides the secrets in a result
    stuck      finds out how far the services get in the first clean run
"""
