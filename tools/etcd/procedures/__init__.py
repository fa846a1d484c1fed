"""etcd's procedures that give a member other data: a restore, a conversion, a forced new cluster.

    start          runs them before a member starts
    convert        the command `conclave-etcd convert`, for directories that etcd has run on
    donor          compares their data, and chooses the one to take
    etcd_data      reads the directory of a real etcd
    etcd_requests  translates the entries of its log
    replacement    builds a store, and puts it in the place of the old data

See docs/adr/0053.
"""
