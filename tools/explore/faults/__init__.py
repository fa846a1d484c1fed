"""The faults of a search. Each has one module: its points, what it does in a run, and its words.

`fault` is their base class, and `table` their list.

    conflict   lets another client add its finalizer to an object
    crash      kills the replica at a request or an event, restarts it, and waits for its old leases
    cut        ends the stream of a watch, and keeps its history
    delay      holds a request or an event while the scenario continues
    down       kills a replica before a step, and restarts it after the step's first attempt
    fault      the base class of all faults
    gap        removes the history that a watch needs
    late       delays a write in the network
    lost       lets the server apply a write, and replaces its response by a timeout
    pause      pauses a replica until its leases have expired
    race       holds a write or an event while the next step is performed
    reject     fails a request and its retries, because clients hide a single error
    stale      restarts a controller, and gives it an outdated list
    table      all faults by name, in the order in which a search tries them
"""
