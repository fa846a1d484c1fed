"""`conclave mirror`: copies the keys of one etcd to another, and keeps the copy up to date.

`plan` is pure. It decides which keys to write, in which transactions, and where the copy stands.
`follower` executes the plan with two clients.

    errors     errors that end a mirror
    follower   runs a mirror, which keeps the keys of a destination etcd equal to those of a source
               etcd
    plan       computes the transactions that a mirror sends to its destination
"""
