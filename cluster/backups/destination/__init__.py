"""The *destination* of scheduled backups: a directory, or a prefix in an S3 bucket.

interface    what both offer, and `destination_at`, which chooses one
directory    files on a disk
s3           objects, through obstore
encryption   age, through pyrage
"""
