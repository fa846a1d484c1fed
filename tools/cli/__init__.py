"""The program `conclave`: it parses a command line, calls a method, and prints the result.

    program, catalogue                   the root command; the names and order of the commands
    commands/                            a module for each command
    quick/                               the commands that scripts call most, without click
    framework/                           common options, settings, errors and completion
    options/                             groups of options that several commands have
    backup/                              the parts of `snapshot`, `recover` and `kv restore`
    external/                            `connect`, `--endpoints`, and plans for machines
    launch_progress, attach              the output of `up`, and `up --attach`
    reconfigure, service_settings        `up --rolling`, and the services of the settings files
    deletion                             `down` and `rm`
    node_actions, member_changes         commands on nodes and members
    fault_actions                        commands that inject faults
    recorded                             the logs and events of a cluster, also of a stopped one
    trace_*, traced_run, own_tap         `trace` and `run --trace`
    jobs, shell_variables                the program of `run`, and the output of `env`
    kv_output                            the output formats of etcdctl
    machine_check                        the checks of `doctor`
    drill_*, service_drills, target_run  `drill`
    explore_*, kube_*                    `explore` and `kube`

Commands have to start fast. So a command's module is imported when the command runs, and heavy
packages are imported by the functions that need them.
"""
