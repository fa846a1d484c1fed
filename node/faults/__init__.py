"""Injected faults of one member: their format, where they act, failpoints and a skewed clock.

active            the faults that are active on this member
client_links      selects the faults that apply to each client connection of a member
effects           applies the active faults to the parts of a member
failpoint_list    the failpoints of a node, and the situation at each of them
failpoints        arms the failpoints of this process for the faults that are in force
schema            the format in which a supervisor publishes the active faults to its members
service_sockets   finds the client connections that the processes of a service, a program of the
                  user, have opened
skewed_clock      a monotonic clock that a fault can make run fast or slow
tickets           shares the count of a fault
"""
