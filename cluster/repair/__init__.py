"""Repairs a cluster by the steps that its hints name: assess it, perform one step, and repeat.

    repairs         registers the methods, and runs `--auto-repair`
    commands        the loop of the command `repair`
    unattended      the loop of `--auto-repair`, with its waits and alerts
    survey          collects the evidence, and gets the next steps from `plan`
    plan/           chooses the steps, and words their hints. Pure
    performer       performs a step with the usual methods, and records it as events
    ledger          the pause, and the limits of the attempts
    circumstances   tells when a step at its limit may succeed after all
    stops           the members that a running command has stopped. A start waits for nothing else

The path of an automatic replacement, relative to `cluster/`. First, the problem is noticed:

 1. repair/repairs.py               runs the loop while `--auto-repair` is on
 2. repair/unattended.py            polls `Survey.known` each second; no event starts a repair
 3. repair/survey.py                reads the situation, and gets its steps
 4. supervisor/health_monitor.py    collects the facts
 5. supervisor/situation.py         describes the member as `lost`. A connected member is `unseen`
                                    or `down` first, and `lost` only after the inspection (10)
 6. repair/plan/choice.py           chooses `replace`, and names any obstacle
 7. members/rules/may_leave.py      whether the quorum survives it
 8. members/rules/may_start.py      whether the store is lost, and the member may get a new one
 9. repair/ledger.py                limits the attempts

When the problem has lasted, `Survey.fresh` collects new evidence, and repeats 4 to 8 with it:

10. members/gate.py                 has the driver inspect the member
11. drivers/local/driver.py         inspects it; for a connected cluster, machines/driver.py
12. engine/own.py                   looks at the store; for a connected one, machines/inspector.py
13. observe/comparison.py           compares the others; for a real etcd, through engine/comparer.py

Then the step is performed:

14. repair/performer.py             sends `Replace`
15. methods/dispatcher.py           checks the permission, and calls the handler
16. members/changes/commands.py     the handler. After 17 and 18, the gate (10) checks both rules
                                    (7, 8), and the driver (11) inspects the member again
17. operations/turns.py             lets the handler wait for its turn
18. members/commands.py             selects the node
19. members/changes/controller.py   takes the steps
20. members/changes/change.py       records the intent first
21. members/changes/next_step.py    chooses each: remove, retire, join, start, catch up, promote
22. operations/requests.py          removes the member, adds a learner, and later promotes it
23. drivers/local/provisioner.py    retires the old node, and registers the new one; for a connected
                                    cluster, machines/provisioner.py puts a seed into its place
24. supervisor/supervisor.py        starts the new node, after the driver (11) has inspected it for
                                    the gate (10). A connected member starts by its own command

From `Supervisor.start` on, this is the start of any node. The list leaves out the parts that other
commands use in the same way, such as the rules of the health, the registry and the etcd client.

These calls go back to a folder that is still waiting for its own call:

    turns → the handler's work        it runs in a task of its own, to outlast its client
    health → `Hooks.concerns`         the health shows unfinished changes and the alerts of repairs
    health → plan/, members/rules/    its hints are the same steps. These two are pure
    `Supervisor.until` → a condition  the gate, the controller and the provisioner wait with it
    an event → its followers          `stops`, the controller and the driver note what has happened
    `Hooks.on_removed` → the driver   a member's report of the removal retires the node too
"""
