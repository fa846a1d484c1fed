"""The program `conclave`.

    program.py   the order of the commands
    commands/    a module for each command
    options/     groups of options that several commands have
    framework/   click commands with our common options, settings, errors and completion
    *.py         what commands share

`conclave status` has to be fast. So a command's module is imported when the command runs, and heavy
packages are imported by the functions that need them.
"""
