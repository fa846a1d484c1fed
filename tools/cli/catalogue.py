"""The commands of the program `conclave`. `--help` lists them without importing any."""

SECTIONS = {
    "Cluster": {
        "up": "Start a cluster.",
        "down": "Stop a cluster and keep its data.",
        "run": "Run a command against a temporary cluster.",
        "connect": "Observe and maintain an external etcd, without faults.",
        "ls": "List your clusters.",
        "rm": "Delete a whole cluster and its data.",
        "wait": "Wait for a condition.",
        "env": "Print the endpoints and the management socket as variables.",
    },
    "Observability": {
        "status": "Show each node's role, state and heartbeat latency.",
        "health": "Exit with an error if the cluster is degraded or unavailable.",
        "leader": "Print the current leader.",
        "diagnose": "Find the cause of late heartbeats or slow requests.",
        "logs": "Print the nodes' logs, merged by time.",
        "trace": "Print the requests that services send.",
        "events": "Print events, such as exits and elections.",
        "history": "List past leaders and why leadership changed.",
        "metrics": "Print metrics in Prometheus format.",
        "top": "Monitor the cluster and inject faults interactively.",
        "dashboard": "Open a live cluster dashboard in your browser.",
    },
    "Nodes": {
        "repair": "Restart, replace or clean up what is broken, one step at a time.",
        "start": "Start nodes that are down.",
        "stop": "Stop nodes gracefully.",
        "restart": "Restart nodes.",
        "transfer": "Transfer leadership to another node.",
        "defrag": "Defragment node databases to free disk space.",
        "add": "Add a node to the cluster.",
        "promote": "Promote learners to voting members.",
        "remove": "Permanently remove nodes from the cluster.",
        "replace": "Replace nodes with new, empty ones.",
    },
    "Services": {
        "service": "Run your programs alongside the nodes.",
        "kube": "Run a Kubernetes control plane.",
    },
    "Faults": {
        "kill": "Kill nodes with SIGKILL to simulate a crash.",
        "pause": "Pause nodes with SIGSTOP.",
        "resume": "Resume paused nodes.",
        "partition": "Partition the network between groups of nodes.",
        "link": "Inject latency, loss or other link faults.",
        "slow": "Inject CPU, disk or clock faults.",
        "failpoint": "Inject a crash, delay or error at a failpoint.",
        "heal": "Remove faults and resume paused nodes.",
        "faults": "List active faults.",
    },
    "Drills": {
        "drill": "Inject faults under load and check the results.",
        "explore": "Find bugs by injecting a fault at each request.",
        "target": "Check a file that lets drills inject faults into an external etcd.",
    },
    "Data": {
        "kv": "Read, write and watch keys, or restore some of them.",
        "snapshot": "Back up all data, or replace it with a backup.",
        "recover": "Rebuild a cluster from a surviving node after a lost majority.",
        "compact": "Discard the old revisions of all keys.",
        "alarm": "List or disarm alarms, such as NOSPACE.",
        "mirror": "Copy keys to another etcd continuously.",
        "bench": "Measure throughput and latency.",
        "check": "Send a load, and check that the responses are consistent.",
    },
    "Other": {
        "doctor": "Check this machine and the installation, and suggest fixes.",
        "completion": "Set up tab completion for your shell.",
        "version": "Print version information.",
    },
}
"""Headings of `--help`, each with its commands and their summaries, in order."""
MODULES = {
    name: "nodes"
    for name in (*SECTIONS["Nodes"], "kill", "pause", "resume")
    if name not in ("repair", "transfer", "add")
}
"""Commands that do not have a module of their own name."""
