"""Chooses the one state in a destination that a request means, or refuses (docs/adr/0062).

  archive ─► survey ─► holdings ─► choice ─► a plan ─► reader ─► a snapshot
                                      └────► the reason, and the candidates

history     the backups of one cluster from its start or restore to its end, and its successors
origin      how a new history relates to those that the destination has
survey      the histories by the names of their files, and the times near a moment
unread      the states that need a file which cannot be read
choice      the rule. Pure
reader      reads the files of a plan, and chooses again if one is damaged
periods     what `snapshot ls` promises
"""
