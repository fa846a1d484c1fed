"""Groups of options that several commands take.

connection       `--endpoints`, and the client that it opens
tls_options      `--cacert`, `--cert` and `--key`
user_options     `--user` and `--password`
consent_options  the options that allow a drill more
file_options     `--file`, `--unmounted` and `--image`
probe_option     `--probe` and `--budget`
setting_sources  adds to an error of `up` where its settings come from
"""
