"""Reads what users configure: quantities, the options of a cluster, and services.

quantity, click_types    durations, sizes and rates, and their argument types
cluster_options/         the options of `conclave up`
service_declaration      the keys that declare a service
shell_command, stand_in  the command of a service, and that of a Deployment's stand-in
"""
