"""A destination in an S3 bucket, through botocore.

objects    the operations
session    takes the server and the credentials from the variables and files of AWS's tools
transport  sends requests, with limits on the time without progress
failures   explains the errors
models     loads botocore's data files from the code that a cluster keeps
"""
