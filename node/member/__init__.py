"""One member: its parts, the loop that orders their effects, and its process.

applier         applies committed entries to the state machine
background      work on the whole state that no request drives
facade          implements `node.api.member.Member`
fault_wiring    connects the parts of a member to the faults that its supervisor injects
housekeeping    periodic work of a member
loop            the main loop of one member
parts           creates the components of one member (Raft core, state machine, disk, request
                queues, watchers, peer connections) and connects them with callbacks
process         the process of a member: its start and stop, signals and exit codes
status_writer   keeps two descriptions of this member up to date
timers          when the next turn of a member's loop is due
totals_meter    collects the totals of this member for its status page, from counters that exist
                anyway
watch_outputs   delivers watch responses to the clients' streams
"""
