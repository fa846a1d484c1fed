"""Everything that users run or import: command line, Python API, drills, searches, benchmarks.

`cluster` and `node` import nothing from here.

    image                  the programs of the container image
    cli, pytest            the `conclave` command; the pytest plugin and its fixtures
    bench                  the load generator
    explore                searches for bugs by injecting a fault at each request
    drill                  injects faults under load, and checks what the clients saw
    scenario               the files, services and steps of drills and searches
    api                    the Python API
    diagnosis              the HTML report of `conclave diagnose`
    report                 the output formats of drills and searches
    check                  checks a recorded history against etcd's guarantees
    etcd                   `conclave-etcd`, one member as a process
    kube                   a Kubernetes control plane as services
    mirror                 copies the keys of one cluster to another
    terminal               text views, `conclave top`, the progress bar, streams and signals
    settings               parses quantities, services and the options of `conclave up`
    own_program, version   how to run this installation, and its versions
"""
