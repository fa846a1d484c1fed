"""A client of the etcd API for the supervisor and the tools. Members do not use it.

async_connection   one connection to etcd for asyncio
connection         one connection of the blocking client, with or without TLS
etcd_client        a small blocking client of the etcd v3 API
http               reads an HTTP page of an etcd member, such as /health or /metrics
position           records how far a watch is
ranges             reads ranges of keys with bounded memory
token              says when an etcd token must be replaced
watch              follows a watch on one connection
"""
