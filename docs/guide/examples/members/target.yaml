members:
  a: {endpoint: "127.0.0.1:2379", via: local, container: members-a-1}
  b: {endpoint: "127.0.0.1:22379", via: local, container: members-b-1}
  c: {endpoint: "127.0.0.1:32379", via: local, container: members-c-1}
