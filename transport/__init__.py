"""transport: moves bytes between processes. It knows neither Raft nor etcd.

mesh                                  messages between members, and faults on their links
shared_memory                         rings, pages and documents, each with a single writer
grpc, http2                           codecs without I/O, for clients and servers
http1, request_memory                 an HTTP/1.1 server, and its memory limit
http1_client, http1_blocking          HTTP/1.1 clients, with and without an event loop
tls, sniff                            TLS on one connection; the detection of a client's
                                      protocol
impaired_stream, impaired_transport   link faults on a TCP connection
tcp_socket, resolver, readable        create sockets, resolve names, and wait for input
local_socket, guest_network           identify the other end of a connection
own_source                            marks the connections of conclave's own processes
claim, exit_order                     the right to listen at an address, and its release
text_file, yaml_tree                  read the files of users
errors                                errors, and the check of invariants
"""
