"""Finds out whether the user's programs use the cluster during a drill.

evidence      what was seen. `judge.untested` draws the conclusion
watch         collects it from connections, processes and traces
connections   asks the kernel for open and closed TCP connections
command_file  tells a drill about the command of `conclave run --drill`
"""
