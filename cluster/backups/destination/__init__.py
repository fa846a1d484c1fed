"""The *destination* of scheduled backups: a directory, or a prefix in an object store.

interface    what all offer, and `destination_at`, which chooses one
errors       tells the failure of one file from that of the whole destination
directory    files on a disk
bucket       what the object stores share
s3/          objects in S3, through botocore
azure        blobs in Azure, through obstore
encryption   age, through pyrage
"""
