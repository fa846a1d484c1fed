"""The commands that scripts call most often: `status`, `health`, `leader`, `kv get` and `kv put`.

    line                        reads their usual command lines
    status, health, leader, kv  their work
    source                      chooses the supervisor or the etcd at `--endpoints`
    gateway                     reads or writes one key through a member's JSON gateway

Importing click takes longer than all of their own work. So `line` reads their usual command lines
without it. Every other line goes to the click commands in `commands/`, which have the help and
report mistakes, and then call the same functions. `tests/tools/cli/quick/` checks that both read a
line alike, and lists the modules that may be loaded.
"""

CREDENTIALS = ("user", "password", "cacert", "cert", "key_file")
"""Parameters of `kv` that need click, which checks them, and the gRPC client."""
EXTERNAL = ("endpoints", *CREDENTIALS, "password_file", "metrics_endpoints")
"""Parameters of the other commands that describe an external etcd. They need click, too."""
