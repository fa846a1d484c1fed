"""Drill files and scenarios as values, which are validated before anything starts.

    YAML or TOML ──yaml_value──► tree ──file, notation──► Drill ──► validate

`drill`, `service` and `step` define the keys of a file.

    data_loss    finds the steps of a drill that lose data or history, and checks their order
    drill        the content of a drill file or a scenario
    expected     tracks what is certain about a cluster between the steps of a drill that has not
                 run yet
    file         reads and writes drill files and scenarios
    jobs         parses `jobs`, the number of runs that a search performs in parallel
    notation     maps the fields of a plan to the keys and values of a drill file
    position     adds the file and the line to errors that are found after a drill has been read
    schema       generates the JSON Schema of drill files
    service      the services of a drill or a scenario
    step         the steps of a drill or a scenario, such as `kill` or `exec`, as values
    toml_lines   finds the line of each value in a valid TOML document
    toml_tree    parses TOML into the tree that YAML files have
    validate     refuses a drill that cannot work, before anything is broken
    variable     variables in drill files: `${NAME}` stands for the value of an environment variable
    yaml_value   a value in a drill file, with the position that error messages name
"""
