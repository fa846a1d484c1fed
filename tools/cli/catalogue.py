"""The commands of the program `conclave`. `--help` lists them without importing any."""

SECTIONS = {
    "Cluster": {
        "up": "Start a cluster.",
        "down": "Stop a cluster and keep its data.",
        "run": "Run a command against a temporary cluster.",
        "connect": "Observe and maintain an external etcd.",
        "ls": "List your clusters.",
        "rm": "Delete a cluster and its data.",
        "status": "Show the state of the cluster and its nodes.",
        "health": "Check the cluster's health.",
        "leader": "Print the current leader.",
        "wait": "Wait for a condition.",
        "env": "Print environment variables for etcdctl and scripts.",
    },
    "Nodes": {
        "start": "Start nodes that are down.",
        "stop": "Stop nodes gracefully.",
        "restart": "Restart nodes.",
        "kill": "Kill nodes with SIGKILL to simulate a crash.",
        "pause": "Pause nodes with SIGSTOP.",
        "resume": "Resume paused nodes.",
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
        "target": "Run drills on an external etcd cluster.",
    },
    "Data": {
        "kv": "Read, write and watch keys.",
        "snapshot": "Save, check or restore an etcd snapshot.",
        "recover": "Bring back a cluster that has lost its majority.",
        "compact": "Discard the old revisions of all keys.",
        "alarm": "List or disarm alarms, such as NOSPACE.",
        "mirror": "Copy keys to another etcd continuously.",
        "bench": "Measure throughput and latency.",
        "check": "Check that the cluster's responses are consistent.",
    },
    "Observability": {
        "diagnose": "Find out why the cluster is slow or unwell.",
        "logs": "Print the nodes' logs, merged by time.",
        "trace": "Print the requests that services send.",
        "events": "Print events, such as exits and elections.",
        "history": "List past leaders and why leadership changed.",
        "metrics": "Print metrics in Prometheus format.",
        "top": "Monitor the cluster and inject faults interactively.",
        "dashboard": "Open a live cluster dashboard in your browser.",
    },
    "Other": {
        "doctor": "Diagnose this machine and suggest fixes.",
        "completion": "Set up tab completion for your shell.",
        "version": "Print version information.",
    },
}
"""Headings of `--help`, each with its commands and their summaries, in order."""
MODULES = {name: "nodes" for name in SECTIONS["Nodes"] if name not in ("transfer", "add")}
"""Commands that do not have a module of their own name."""
ALIASES = {"st": "status"}
