"""`conclave snapshot verify`: proves that the scheduled backups can be restored.

check   reads each file, and compares each snapshot with the previous one and its changes
orphans finds the changes that no snapshot leads to
trial   starts a state in a temporary cluster, and reads its keys back
"""
