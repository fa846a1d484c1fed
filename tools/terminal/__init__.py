"""The terminal of a command: text views, `conclave top`, progress bar, streams and signals.

view/             JSON documents as text
top/              `conclave top`
progress_bar      a progress bar in the last line
prepare, streams  the first code of a program; replaces closed standard streams
signals           the signals that end a program in good order
shell_words       quotes words for a shell
"""
