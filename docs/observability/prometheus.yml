# Scrapes a three-node cluster. Ports: `conclave up --metrics-listen 2378` and `conclave status`.
global: { scrape_interval: 5s, evaluation_interval: 5s }
rule_files: [alerts.yml]
scrape_configs:
  - job_name: conclave # the supervisor's metrics: processes, leadership and faults
    static_configs: [{ targets: ["127.0.0.1:2378"] }]
  - job_name: conclave-members # etcd's own metrics, from each member
    static_configs: [{ targets: ["127.0.0.1:2379", "127.0.0.1:22379", "127.0.0.1:32379"] }]
