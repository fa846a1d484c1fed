"""The report of a drill in all its forms. All modules but `directory` are pure.

    report ──content──► blocks ──► text        the summary in the terminal
                              ├──► markdown    report.md, and the job summary on GitHub
                              └──► page        report.html; with chart (SVG) and lanes

A new figure is a row or a block in `content`. The forms follow by themselves. `content` uses:

    story        outcomes, faults with their times, leaders, the course of the run
    claim        which checks and limits get a tick, and what was not tested
    figure       the figures with their budget
    trace        the requests around each finding about a service
    service      outages of services          event: the supervisor's events
    disaster     lost disks, restores and recoveries
    power        the data that power losses have dropped
    target       the state in which a drill has left a target

`service_summary` sums up the cost of a drill for the users of services.

Not made of blocks:

    junit        test cases in XML
    compare      compares two sets of reports of one drill
    replay       the steps that the dashboard replays
    directory    writes all files of a report to the folder of its run
"""
