"""Acts on the machines of a connected cluster's members, with the commands of its target file.

machine   what the target file says about one member
scripts   the shell texts that read and replace its data directory
probe     their read-only result, and the reasons not to act
archive   the form in which a store travels
control   runs the commands and the texts
"""
