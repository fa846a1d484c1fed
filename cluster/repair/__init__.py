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

An automatic replacement goes repair → methods → members → drivers. The files below `cluster`:

    1. supervisor/situation.py          describes a member as lost
    2. repair/unattended.py             waits until that has lasted, within the limits of ledger.py
    3. repair/survey.py                 has the member inspected, and the others compared
    4. repair/plan/choice.py            chooses the step `replace`, if that is safe
    5. repair/performer.py              sends `Replace`
    6. methods/dispatcher.py            checks the permission, and calls the handler
    7. members/changes/commands.py      waits its turn, and selects the node (members/commands.py)
    8. members/gate.py                  checks it with rules/may_leave.py and rules/may_start.py
    9. members/changes/controller.py    records the change.py, and takes each next_step.py
   10. operations/requests.py           removes the member, adds a learner, and later promotes it
   11. members/changes/steps.py         retires the old process, and has the gate start the new one

For the nodes that the supervisor runs:

   12. drivers/local/provisioner.py     registers the new node, after retirement.py
   13. drivers/local/driver.py          inspects it, and drivers/supervised.py has it forked

For a connected cluster:

   12. drivers/machines/provisioner.py  puts a seed into the place of the old store
   13. drivers/machines/driver.py       starts the member, with inspector.py and control.py
"""
