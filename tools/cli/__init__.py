"""The program `conclave`.

    catalogue.py the names, summaries and order of the commands
    commands/    a module for each command
    quick/       the commands that scripts call most, without click
    options/     groups of options that several commands have
    framework/   click commands with our common options, settings, errors and completion
    *.py         what commands share

Commands have to start fast. So a command's module is imported when the command runs, and heavy
packages are imported by the functions that need them.
"""
