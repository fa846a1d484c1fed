"""Shared memory between processes: regions, and pages and documents in them.

document   a document in shared memory: one process replaces it, others notice the change
page       numbers in shared memory: one process writes them, others read them without a request
region     a region: a file of fixed size that several processes map
ring       a ring: a queue of messages in shared memory, from one writing process to one reading
           process
"""
